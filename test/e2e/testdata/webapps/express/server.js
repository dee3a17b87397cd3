const express = require('express');
const { WebSocketServer } = require('ws');

const app = express();
app.get('/', (req, res) => res.send(`<!doctype html><title>Chat</title><output></output><script>
	const socket = new WebSocket('wss://' + location.host + '/chat');
	socket.onopen = () => socket.send('hello');
	socket.onmessage = ({ data }) => document.querySelector('output').append(data, ';');
</script>`));

const server = app.listen(process.env.PORT || 3000);
new WebSocketServer({ server, path: '/chat', perMessageDeflate: true }).on('connection', (socket) => {
	socket.send('welcome');
	socket.on('message', (text) => socket.send(`you said ${text}`));
});
