package state

import (
	"errors"
	"fmt"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func putConnection(name string) *clusterpb.Command {
	c := &clusterpb.Connection{App: "shop", Name: name, Url: "nats://bus"}
	return Put(c)
}

func putReceiver(name string) *clusterpb.Command {
	return Put(&clusterpb.Connection{App: "shop", Name: name, Url: "https://chat.example", Sealed: []byte("sealed")})
}

func deleteConnection(name string) *clusterpb.Command {
	return Delete(&clusterpb.Connection{App: "shop", Name: name})
}

func pauseConnection(name string, paused bool) *clusterpb.Command {
	return &clusterpb.Command{Op: &clusterpb.Command_PauseConnection{PauseConnection: &clusterpb.PauseConnection{App: "shop", Name: name, Paused: paused}}}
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
	for i := range maxAppEngines {
		l.ok(putConnection(fmt.Sprint("c", i)))
	}
	l.ok(putConnection("c0"))
	l.no(putConnection("more"), clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "20 connections to engines per app")
	for i := range maxAppReceivers {
		l.ok(putReceiver(fmt.Sprint("r", i)))
	}
	l.no(putReceiver("more"), clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "200 connections to servers other than engines per app")
	l.no(putConnection("r0"), clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "engines")
}

func TestReceiverExistsWhileATriggerUsesIt(t *testing.T) {
	t.Parallel()
	l := eventHarness(t)
	toChat := putTrigger("a", "", TopicSource, "sales", func(t *clusterpb.Trigger) { t.Receiver = "chat" })
	l.no(toChat, codeNotFound, "no connection")
	l.ok(putConnection("chat"))
	l.no(toChat, codeInvalid, "cannot replace a function")
	l.ok(putReceiver("chat"))
	l.ok(toChat)
	l.ok(putTrigger("b", "pack", TopicSource, "sales", func(t *clusterpb.Trigger) {
		t.OnFailure = &clusterpb.Destination{Kind: "connection", Name: "chat"}
	}))
	l.no(putSource(QueueSource, "backed", backedBy("chat")), codeInvalid, "can only receive events")
	l.no(putConnection("chat"), codeInUse, "cannot use this kind of server")
	l.no(deleteConnection("chat"), codeInUse, "trigger/a, trigger/b")
	l.ok(deleteTrigger("a"))
	l.ok(deleteTrigger("b"))
	l.ok(deleteConnection("chat"))
}

func TestOnlyItsOwnCommandResumesAConnection(t *testing.T) {
	t.Parallel()
	l := eventHarness(t)
	l.no(pauseConnection("bus", true), codeNotFound, "no connection")
	l.ok(putConnection("bus"))
	l.ok(putReceiver("chat"))
	withoutKeys := l.view().ForNewCluster("new")
	for _, v := range []*View{withoutKeys, withoutKeys.WithSealed(l.view())} {
		for _, name := range []string{"bus", "chat"} {
			if err := CheckNotPaused(v.Connection("shop", name)); !errors.Is(err, ErrPaused) || l.view().Connection("shop", name).GetPaused() {
				t.Errorf("%s after a restore: %v", name, err)
			}
		}
	}
	for verb, paused := range map[string]bool{"pause": true, "resume": false} {
		l.ok(pauseConnection("bus", paused))
		if r := wholeAudit(l.view())[0]; r.GetAction() != verb || r.GetObject() != "connection/bus" {
			t.Errorf("the audit log has %v", r)
		}
		if l.ok(putConnection("bus")); l.view().Connection("shop", "bus").GetPaused() != paused {
			t.Errorf("replacing the connection undoes %s", verb)
		}
	}
}

func TestAServiceHasOneConnectionWhichHoldsNoEvents(t *testing.T) {
	t.Parallel()
	l := eventHarness(t)
	put := func(app, name string, services ...string) *clusterpb.Command {
		return Put(&clusterpb.Connection{App: app, Name: name, Url: "aws://eu-west-1", Services: services})
	}
	l.ok(put("shop", "aws", "ses", "kms"))
	l.ok(put("shop", "aws", "kms"))
	l.ok(put("shopping", "other", "kms"))
	l.no(put("shop", "other", "polly", "kms"), codeInvalid, "connection aws already passes kms on")
	l.ok(put("shop", "other", "ses"))
	l.no(putSource(QueueSource, "backed", backedBy("aws")), codeInvalid, "holds no events")
	l.ok(putConnection("bus"))
	l.ok(putSource(QueueSource, "backed", backedBy("bus")))
	l.no(put("shop", "bus", "polly"), clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "queue/backed")
}
