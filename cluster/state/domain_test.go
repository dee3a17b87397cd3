package state

import (
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func putDomain(name string) *clusterpb.Command {
	return Put(&clusterpb.Domain{Name: name, App: "shop", OrderUnixMs: epoch, Certificate: &clusterpb.Certificate{SealedKey: []byte("x")}})
}

func TestDomainCannotTakeTheNameOfANode(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(member("n9", func(m *clusterpb.Member) { m.Name, m.ApiAddress = "host.example", "API.example:7070" }))
	for _, name := range []string{"host.example", "api.example"} {
		l.no(putDomain(name), clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "node n9")
	}
}

func TestRestoredDomainNeedsANewCertificate(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(putDomain("shop.example"))
	if d := l.view().ForNewCluster("new").Domain("shop.example"); d.GetApp() != "shop" || d.GetCertificate() != nil || d.GetOrderUnixMs() != 0 {
		t.Errorf("restored %v", d)
	}
}

func TestRestoredDomainIsNotRecreatedByALateRenewal(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(putDomain("shop.example"))
	l.store.view.Store(l.view().ForNewCluster("new").WithSealed(l.view()))
	d := l.view().Domain("shop.example")
	l.ok(Delete(d))
	l.no(PutAt(d, d.GetRevision()), codeNotFound, "no domain")
}
