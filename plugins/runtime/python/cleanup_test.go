package python_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationFinallyRunsAndWritesAfterTheCallHasEnded(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for handler, ways := range map[string]string{"plain": "sleep spin swallow chatter child loop invoke watch", "awaiting": "sleep invoke"} {
		t.Run(handler, func(t *testing.T) {
			t.Parallel()
			var began, cleaned atomic.Int32
			f := load(t, "cleanup."+handler, func(ctx context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
				switch call.Target {
				case "table/t/began":
					began.Add(1)
				case "table/t/cleaned":
					cleaned.Add(1)
				case "never":
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return &plugins.HostReply{}, nil
			}, nil)
			f.must(`"start"`)
			calls := int32(0)
			for way := range strings.FieldsSeq(ways) {
				for _, timeout := range []time.Duration{waitTimeout, 500 * time.Millisecond} {
					calls++
					ctx, cancel := context.WithTimeout(t.Context(), timeout)
					ended := make(chan error, 1)
					go func() {
						_, err := f.invoke(ctx, "application/json", `"`+way+`"`)
						ended <- err
					}()
					if timeout == waitTimeout {
						testenv.Until(t, way+" begins", func() bool { return began.Load() == calls })
						cancel()
					}
					if err := <-ended; err == nil && way != "watch" {
						t.Errorf("%s has succeeded", way)
					}
					cancel()
					testenv.Until(t, way+" cleans up", func() bool { return cleaned.Load() == calls })
					f.must(`"the next call is not interrupted"`)
				}
			}
		})
	}
}
