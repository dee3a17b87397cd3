package state

import (
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func putEndpoint(name string) *clusterpb.Command {
	return Put(&clusterpb.Endpoint{App: "shop", Name: name})
}

func deleteEndpoint(name string) *clusterpb.Command {
	return Delete(&clusterpb.Endpoint{App: "shop", Name: name})
}

func TestEndpointExistsWhileATriggerUsesIt(t *testing.T) {
	t.Parallel()
	l := eventHarness(t)
	toChat := func(t *clusterpb.Trigger) { t.Endpoint = "chat" }
	l.no(putTrigger("a", "", TopicSource, "sales", toChat), clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "no endpoint")
	l.ok(putEndpoint("chat"))
	l.ok(putTrigger("a", "", TopicSource, "sales", toChat))
	l.no(deleteEndpoint("chat"), clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "trigger/a")
	l.ok(deleteTrigger("a"))
	l.ok(deleteEndpoint("chat"))
}
