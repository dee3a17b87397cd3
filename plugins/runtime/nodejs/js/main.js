// Entry point of a prewarmed process, which waits for the node to assign it a function.
// It speaks the protocol in plugins/frame/DESIGN.md on descriptor 3.
'use strict';

require('./flags.js').atStart(); // before any other module is compiled

const fs = require('node:fs');
const net = require('node:net');
const { Output } = require('./output.js');
const { ProtocolError } = require('./codec.js');
const { Runtime, catchErrors, replaceConsole, shared } = require('./runtime.js');
const { provideToRequire } = require('./provide.js');
const { warmUp } = require('./warmup.js');

const dataPlane = 3;
const readBuffer = 64 << 10;
// The go-plugin handshake that selects frames on descriptor 3.
const handshake = '1|2|fd|3|frames\n';

function die(message, status) {
	fs.writeSync(2, `covey: ${message}\n`);
	process.exit(status);
}

function isSocket(fd) {
	try {
		return fs.fstatSync(fd).isSocket();
	} catch {
		return false;
	}
}

function main() {
	if (process.env.COVEY_PLUGIN !== '1') {
		die('this program is a Covey runtime and must be started by a node', 2);
	}
	if (!isSocket(dataPlane)) {
		die('a runtime needs the data plane on descriptor 3', 1);
	}
	// Node has made the descriptor close-on-exec.
	const socket = new net.Socket({
		fd: dataPlane,
		onread: {
			buffer: Buffer.allocUnsafeSlow(readBuffer),
			callback: (n, buffer) => {
				receive(n, buffer);
				return true;
			},
		},
	});
	const output = new Output(dataPlane, socket);
	const runtime = new Runtime(output, { exit: (status) => process.exit(status), chdir: process.chdir });
	const receive = (n, buffer) => {
		try {
			runtime.session.push(buffer, n);
		} catch (err) {
			if (!(err instanceof ProtocolError)) {
				throw err;
			}
			die(err.message, 1);
		}
	};
	// Once the node closes the connection, running calls have no one to respond to.
	socket.on('close', () => process.exit(0));
	socket.on('error', () => {}); // 'close' follows.
	process.on('exit', () => output.flush());
	shared.host = runtime.host();
	fs.writeSync(1, handshake);
	runtime.hello();
	output.flush();
	replaceConsole();
	catchErrors(runtime);
	provideToRequire();
	warmUp(() => runtime.assigned);
}

main();
