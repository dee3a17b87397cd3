package audit

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/test/testenv"
)

func TestAFloodCausesFewWritesAndIsCountedInFull(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		writes, batches := 0, map[string][]*clusterpb.AuditRecord{}
		c := &Recorder{Now: time.Now, Propose: func(_ context.Context, cmd *clusterpb.Command) (*clusterpb.Result, error) {
			if _, err := state.Encode(cmd); err != nil {
				t.Error(err)
			}
			batches[cmd.GetId()] = cmd.GetRecordAudit().GetRecords()
			if writes++; writes <= 3 {
				return nil, errors.New("committed, but the response is lost")
			}
			return &clusterpb.Result{}, nil
		}}
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = c.Run(ctx) })
		const flood = 6000 // a minute
		for i := range flood {
			c.Add(&clusterpb.AuditRecord{Object: "\xff", Outcome: state.AuditDenied})
			if i == flood/2 {
				c.Add(&clusterpb.AuditRecord{Actor: &clusterpb.Actor{Id: "ci"}, Outcome: state.AuditDenied})
			}
			time.Sleep(10 * time.Millisecond)
		}
		stop()
		running.Wait()
		records, counted := 0, map[string]uint64{}
		for _, batch := range batches {
			for _, r := range batch {
				records++
				counted[r.GetActor().GetId()] += 1 + r.GetSuppressed()
			}
		}
		if writes > 15 || records > burst+8 || counted[""] != flood || counted["ci"] != 1 {
			t.Errorf("%d writes with %d records account for %v", writes, records, counted)
		}
	})
}
