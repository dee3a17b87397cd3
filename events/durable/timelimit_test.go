package durable

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

func largeJSON() string { return strconv.Quote(strings.Repeat("x", 2*events.MaxInlineBody)) }

func TestLargeInputAndResultMayTravelSlowly(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.onPut = func() { <-time.After(2 * changeTimeout) } // sleeps in fake time
		_, err := f.invoke("a", largeJSON(), true)
		f.ok(err)
		in := f.next(0)
		in.replies <- `{"Status":"SUCCEEDED","Result":` + strconv.Quote(largeJSON()) + `}`
		f.quiet(3 * changeTimeout)
		f.has(f.describe(in.ref), `"SUCCEEDED"`)
	})
}

// slowHistory is a broker whose pages take long to arrive.
type slowHistory struct{ *flakyBroker }

func (b slowHistory) Range(ctx context.Context, req *eventspb.RangeRequest) (*eventspb.RangeResponse, error) {
	<-time.After(2 * changeTimeout) // sleeps in fake time
	return b.flakyBroker.Range(ctx, req)
}

func TestHistoryMayTravelSlowly(t *testing.T) {
	simulate(t, func(f *fixture) {
		in := f.begin("a")
		in.checkpoint(wait("w", 250))
		in.reply(pending)
		distant := f.newEngine()
		distant.cfg.Broker = slowHistory{f.broker}
		_, err := distant.update(f.Context(), in.ref, func(c *change) error { return c.pause("", false) })
		f.ok(err)
	})
}

func TestVersionThatIsDeletedDuringAnUploadGetsNoExecution(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.onPut = func() {
			f.cluster.Do(&clusterpb.Command{Op: &clusterpb.Command_DeleteFunction{DeleteFunction: &clusterpb.DeleteFunction{App: "shop", Name: "order"}}})
		}
		_, err := f.invoke("a", largeJSON(), true)
		f.has(err, "being pruned")
	})
}

func TestTimeLimitResumesAfterAPause(t *testing.T) {
	simulate(t, func(f *fixture) {
		ctx, limit := withTimeLimit(f.Context())
		defer limit.release()
		resume := limit.pause()
		<-time.After(2 * changeTimeout) // sleeps in fake time
		f.ok(ctx.Err())
		resume()
		<-ctx.Done()
		f.is(context.Cause(ctx), context.DeadlineExceeded)
	})
}
