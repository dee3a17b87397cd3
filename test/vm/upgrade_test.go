package vm

import (
	"errors"
	"fmt"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
)

// changeBuild installs a package on one server after another, as the guide says, during calls and writes.
func (l *laptop) changeBuild(guests []*guest, pkg, change string) {
	t := l.t
	before := l.awaitMayRestart(guests[0]).Build
	writes := nodetest.StartWrites(t, l.client(guests...), change, 3*time.Second)
	for i, g := range guests {
		calls := l.keepCalling()
		g.run("sudo sh -c '" + installCommand(t, pkg) + "'; sudo systemctl restart covey")
		left := l.awaitMayRestart(g).Builds[before]
		expect(t, "no call fails during the "+change+" of "+g.name, calls(), "")
		expect(t, "the status counts the nodes that are left", fmt.Sprint(len(left)), fmt.Sprint(len(guests)-i-1))
	}
	writes.Await(minWrites, patience)
	expect(t, "no write fails", fmt.Sprint(writes.Stop()), "<nil>")
	writes.ReadBack(patience)
}

func (l *laptop) awaitMayRestart(g *guest) (status *wire.Status) {
	c := l.client(g)
	await(l.t, "the next node may restart", func() (err error) {
		if status, err = c.Status(l.t.Context()); err == nil && !status.MayRestart {
			return errors.New(status.RestartBlocker)
		}
		return err
	})
	return status
}
