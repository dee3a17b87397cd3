package dispatch

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/covey-dev/covey/plugins"
)

func TestLastLinesAreKeptOnlyWithADeadLetter(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.rule.OnFailure = &Destination{Kind: ToQueue, Name: "failures"}
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			return &plugins.Result{LogTail: []byte("private")}, plugins.ErrTimeout
		}
		b.call(t, "retried", nil)
		b.call(t, "dead", func(c *Submission) { c.Once = true })
		synctest.Wait()
		for id, want := range map[string]string{"retried": "", "dead": "private"} {
			if got := b.items[LastLinesKeyspace("default")+LastLinesKey("f", id)]; string(got.GetValue()) != want {
				t.Errorf("%s: kept %v", id, got)
			}
		}
		records := b.left("queue/default/failures")
		if len(records) != 1 || strings.Contains(records[0].String(), "private") {
			t.Errorf("the destination got %v", records)
		}
	})
}
