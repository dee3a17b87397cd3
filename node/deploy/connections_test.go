package deploy

import (
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/node/client/wire"
)

func TestPlanWarnsOfAConnectionWithoutTLS(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]bool{"kafka://a": true, "nats://a": true, "nats+tls://a": false, "postgres://a/db": false} {
		s := newShop(t)
		spec := appFile(1, 1, nil)
		spec.Connections = map[string]wire.ConnectionSpec{"bus": {URL: url}}
		p, err := PlanRelease(s.situation(), spec)
		s.must(err)
		if strings.Contains(strings.Join(p.Warnings, " "), "nothing verifies the server") != want {
			t.Errorf("with %s: %q", url, p.Warnings)
		}
	}
}

func TestAWarningSaysWhetherAPasswordIsExposed(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{
		"nats://ann@a": "", "nats://ann@a?mechanism=plain": "in the clear;", "kafka://ann@a?mechanism=PLAIN": "in the clear;", "kafka://ann@a": "the server;",
	} {
		got := strings.Join(ConnectionWarnings(&clusterpb.Connection{Url: url, PasswordSecret: "P"}), "")
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("with %s: %q", url, got)
		}
	}
}
