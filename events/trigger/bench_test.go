package trigger

import (
	"testing"

	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

func BenchmarkParseRoute(b *testing.B) {
	b.ReportAllocs()
	for b.Loop() {
		if _, err := Parse("shop", "web", "site", setting.StructOf(&wire.TriggerSpec{Route: "GET /orders"})); err != nil {
			b.Fatal(err)
		}
	}
}
