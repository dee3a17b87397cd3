package broker

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// sendToEach gives each of many further queues some messages of version 2.
func (p *placing) sendToEach(queues, messages int) {
	for i := range queues {
		txn := new(eventspb.Txn)
		for j := range messages {
			m := events.Encode(&eventspb.Message{Id: fmt.Sprint("2:", i, "/", j)})
			txn.Appends = append(txn.Appends, &eventspb.Append{Queue: fmt.Sprint("queue/other/q", i), Message: m})
		}
		if _, err := p.commit(p.ctx, []*eventspb.Txn{txn}); err != nil {
			p.Fatal(err)
		}
	}
}

func TestWaitingQueuesCostOtherEventsNothing(t *testing.T) {
	for name, runners := range map[string][]string{"for a rate": {"a", "b", "c"}, "for a node": nil} {
		t.Run(name, func(t *testing.T) {
			place(t, func(p *placing) {
				const queues = 100
				var looks atomic.Int64
				p.limit(func(pl *events.Placement) {
					if slots := pl.Slots; pl.Version.Number == 2 {
						pl.Rate = events.Rate{PerSecond: 0.001}
						pl.Slots = func(node string) int { looks.Add(1); return slots(node) }
					}
				}, takes(time.Millisecond))
				p.runners[2] = runners
				p.sendToEach(queues, 2)
				p.after(100 * time.Millisecond)
				looks.Store(0)
				for _, m := range numbered(1, 100) {
					p.send(m)
					p.after(5 * time.Millisecond)
				}
				if ran, _ := p.after(0); len(ran) < 100 || looks.Load() >= queues {
					p.Errorf("%d events ran, and the leader looked at waiting queues %d times", len(ran), looks.Load())
				}
			})
		})
	}
}

func TestQueuesOfOneRateTakeTurns(t *testing.T) {
	place(t, func(p *placing) {
		p.limit(func(pl *events.Placement) { pl.Rate = events.Rate{PerSecond: 10} }, takes(time.Millisecond))
		p.runners[2] = p.runners[1]
		p.sendToEach(20, 10)
		ran, _ := p.after(6020 * time.Millisecond)
		if len(ran) != 61 {
			p.Errorf("%d calls have begun in 6 s", len(ran))
		}
		for i := range 20 {
			if ran[fmt.Sprint("2:", i, "/1")] == nil {
				p.Errorf("queue %d has not had two of them", i)
			}
		}
	})
}
