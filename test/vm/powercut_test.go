package vm

import "github.com/covey-dev/covey/test/nodetest"

// minWrites is how many writes each store must acknowledge.
const minWrites = 20

// survivePowerCut cuts the power of all guests during writes, right after a deploy. It restores
// the power, and reads back every write that was acknowledged.
func (l *laptop) survivePowerCut(guests ...*guest) {
	t, c := l.t, l.client(guests...)
	writes := nodetest.StartWrites(t, c, "store", 0)
	writes.Await(minWrites, patience)
	l.deploy("last", folder(t, "run", "#!/bin/sh\necho last\n"), "--no-check")
	cutPower(guests...)
	_ = writes.Stop() // the last ones fail
	c.Close()         // its connections are dead

	for _, g := range guests {
		g.powerOn()
	}
	l.awaitHealthy(guests...)
	writes.ReadBack(patience)
	expect(t, "a power cut loses none of them, nor the last deploy", l.invoke("last", "{}"), "last")
}
