package state

import (
	"fmt"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func putConnection(name string) *clusterpb.Command {
	c := &clusterpb.Connection{App: "shop", Name: name, Url: "nats://bus"}
	return Put(c)
}

func deleteConnection(name string) *clusterpb.Command {
	return Delete(&clusterpb.Connection{App: "shop", Name: name})
}

func backedBy(connection string) func(*clusterpb.Source) {
	return func(s *clusterpb.Source) { s.Connection = connection }
}

func fromJetStream(connection string) func(*clusterpb.Trigger) {
	return func(t *clusterpb.Trigger) {
		t.From = &clusterpb.Trigger_Jetstream{Jetstream: &clusterpb.Remote{Connection: connection, Name: "ORDERS"}}
	}
}

func TestConnectionsOutliveTheirUsers(t *testing.T) {
	t.Parallel()
	l := eventHarness(t)
	other := putConnection("bus")
	other.GetPut().GetResource().GetConnection().App = "shopping"
	l.ok(other)
	trigger, queue := putTrigger("a", "pack", "", "", fromJetStream("bus")), putSource(QueueSource, "backed", backedBy("bus"))
	l.no(trigger, codeNotFound, "no connection")
	l.no(queue, codeNotFound, "no connection")
	l.ok(putConnection("bus"))
	l.ok(trigger)
	l.ok(queue)
	l.no(putSource(QueueSource, "backed", backedBy("bus"), func(s *clusterpb.Source) { s.DelayMs = 1 }), codeInvalid, "delay")
	l.no(deleteConnection("bus"), clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "queue/backed, trigger/a")
	l.ok(deleteTrigger("a"))
	l.ok(deleteSource(QueueSource, "backed", false))
	l.ok(deleteConnection("bus"))
	for i := range maxAppConnections {
		l.ok(putConnection(fmt.Sprint("c", i)))
	}
	l.ok(putConnection("c0"))
	l.no(putConnection("more"), clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "per app")
}
