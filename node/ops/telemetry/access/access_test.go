package access

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/permission"
)

func TestTheRecordIsBoundedAndSurvivesARestartUntilItExpires(t *testing.T) {
	t.Parallel()
	kept, deleted := state.FunctionKey{App: "shop", Name: "kept"}, state.FunctionKey{App: "shop", Name: "deleted"}
	now := time.Now()
	l := &Log{Path: t.TempDir() + "/access", Now: func() time.Time { return now }}
	l.Exists = func(f state.FunctionKey) bool { return f == kept }
	l.Load()
	for i := range maxUses + 1 {
		l.Observe(kept, permission.Request{Kind: "queue", Name: strconv.Itoa(i)}, true)
		l.Observe(deleted, permission.Request{Kind: "queue", Name: "same"}, true)
	}
	if !l.Of(kept).Full || l.Of(deleted).Full {
		t.Error("only the function with too many resources must be full")
	}
	stopped, cancel := context.WithCancel(t.Context())
	cancel()
	for _, tc := range []struct {
		after         time.Duration
		kept, deleted int
	}{{time.Minute, maxUses, 1}, {time.Hour, maxUses, 0}, {retention, 0, 0}} {
		now = now.Add(tc.after)
		if err := l.Run(stopped); err != nil {
			t.Fatal(err)
		}
		l.Load()
		if k, d := len(l.Of(kept).Uses), len(l.Of(deleted).Uses); k != tc.kept || d != tc.deleted {
			t.Errorf("%+v: got %d and %d uses", tc, k, d)
		}
	}
}
