// Echoes each request, and lists all that it has parsed at /seen.
const seen = [];
require('http').createServer((req, res) => {
	// Like many frameworks, it joins the host and the path.
	const path = new URL(`http://${req.headers.host}${req.url}`).pathname;
	seen.push(`${req.headers['x-covey-request-id']} ${req.method} ${path}`);
	if (path === '/seen') return res.end(seen.join('\n'));
	if (path === '/unread') return res.end('unread');
	let body = '';
	req.on('data', (part) => (body += part)).on('end', () => res.end(`${req.method} ${path} ${body}`));
}).listen(process.env.PORT).keepAliveTimeout = 60000;
