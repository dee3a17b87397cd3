// Sets V8's flags. While any of them differs from its default, V8 rejects cached code, including that
// of Node's own modules. So they are off whenever modules load.
'use strict';

const { setFlagsFromString } = require('node:v8');

// Instances with up to smallMemory bytes collect garbage more often.
const smallMemory = 512 << 20;

// atStart resets the sizes from the command line. The heap keeps them, and they no longer override
// the limits of worker threads.
function atStart() {
	setFlagsFromString('--max-old-space-size=0');
	setFlagsFromString('--max-semi-space-size=0');
}

// forLoading undoes forServing, which the warm-up has called without a memory limit.
function forLoading() {
	setFlagsFromString('--flush-bytecode');
}

// forServing keeps bytecode however long the process stays idle, and sets how much the heap may grow
// between collections. Large instances trade memory for fewer collections.
function forServing(memory) {
	setFlagsFromString('--no-flush-bytecode');
	if (memory > 0 && memory <= 2 * smallMemory) {
		setFlagsFromString(`--heap-growing-percent=${memory > smallMemory ? 100 : 50}`);
	}
}

module.exports = { atStart, forLoading, forServing };
