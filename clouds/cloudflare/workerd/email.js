// The engine leaves the inside of cloudflare:email to its embedder, and Cloudflare's Agents SDK always imports it.
// See https://github.com/cloudflare/workers-sdk/issues/6394.

class EmailMessage {
	constructor(from, to) {
		this.from = from;
		this.to = to;
	}
}

export default { EmailMessage };

// Returns a send_email binding.
export function sender({ name }) {
	return {
		async send() {
			throw new Error(`${name}.send() failed, because Covey sends no mail; call the HTTP API of a mail provider instead`);
		},
	};
}
