// The response never ends.
export function loader() {
	const ticks = new ReadableStream({ start: (stream) => void setInterval(() => stream.enqueue(new TextEncoder().encode(':\n\n')), 200) });
	return new Response(ticks, { headers: { 'Content-Type': 'text/event-stream' } });
}
