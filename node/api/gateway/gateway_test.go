package gateway

import (
	"net/http"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/node/api/rest"
)

func TestAHostBelongsToAtMostOneApp(t *testing.T) {
	t.Parallel()
	c := statetest.New(t)
	c.Do(state.Put(&clusterpb.Domain{Name: "shop.example", App: "shop"}))
	c.Do(state.Put(&clusterpb.Domain{Name: "blog.apps.example", App: "shop"}))
	p := &Port{API: &rest.Router{Control: c}, Apps: "apps.example"}
	for host, want := range map[string]string{
		"SHOP.example:8443": "shop",
		"blog.apps.example": "blog",
		".apps.example":     "-",
		"apps.example":      "",
		"myapps.example":    "",
	} {
		if got := p.Domain(host).GetApp(); got != want {
			t.Errorf("%s belongs to %q, want %q", host, got, want)
		}
	}
	if p.Apps.Check([]string{"node.apps.example"}) == nil {
		t.Error("an app may get the name of a node")
	}
}

func TestRequestsThatAnAppCouldMisreadAreRefused(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]bool{
		"GET a-b_C.example:80": true, "M-SEARCH [fe80::1%25eth0]": true,
		"post a": false, "CONNECT a": false, "GET a/admin?": false, "GET a@b": false,
	} {
		method, host, _ := strings.Cut(line, " ")
		if err := unambiguous(&http.Request{Method: method, Host: host}); (err == nil) != want {
			t.Errorf("%s: %v", line, err)
		}
	}
}
