package e2e

import (
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// underLoad is a three-node cluster with two functions under continuous load.
type underLoad struct {
	*cluster
	load  *load
	books *executionLog
	// ids holds the nodes' IDs.
	ids map[*node]string
	// functions records whether each function is idempotent.
	functions map[string]bool
}

// newUnderLoad starts the nodes and the load. Each node keeps an instance of each
// function; otherwise calls would stay on warm nodes and might never reach a restarted
// one.
func newUnderLoad(t *testing.T) *underLoad {
	t.Helper()
	u := &underLoad{cluster: newCluster(t, 3), ids: map[*node]string{}, functions: map[string]bool{"again": true, "once": false}}
	for name, idempotent := range u.functions {
		u.deploy(name, wire.FunctionSpec{Idempotent: idempotent, TimeoutMS: 10_000, MinInstances: uint32(len(u.nodes))})
	}
	u.awaitHealthy(len(u.nodes), formTime)
	for _, n := range u.nodes {
		u.ids[n] = u.id(n)
	}
	u.books = watchExecutions(t, u.nodes...)
	u.load = startLoad(u.cluster, 6, "again", "once")
	t.Cleanup(func() { u.load.finish() })
	for _, n := range u.nodes {
		u.awaitUse(n, time.Time{})
	}
	return u
}

// awaitUse waits until the node has run a call that started after the given time.
func (u *underLoad) awaitUse(n *node, after time.Time) {
	u.t.Helper()
	await(u.t, 30*time.Second, n.name+" runs calls", func() error { return u.load.ranOn(u.ids[n], after) })
}

// settle stops the load and audits its results.
func (u *underLoad) settle(kills ...killing) []entry {
	u.t.Helper()
	entries := u.load.finish()
	u.books.read(u.nodes...)
	u.books.readLogs(u.client(), "again", "once")
	a := audit{entries: entries, books: u.books.byRequest(), about: u.books.about, kills: kills, explain: u.sentTo, idempotent: u.functions}
	a.check(u.t)
	return entries
}
