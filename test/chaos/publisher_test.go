package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/test/chaos/history"
)

const (
	// publishers is the number of publishers per source. Each has its own keys.
	publishers, keys = 3, 3
	// pause is the mean time between two events of a publisher.
	pause = 100 * time.Millisecond
	// publishTimeout bounds a publish, after which its outcome is unknown.
	publishTimeout = 8 * time.Second
)

// publisher sends events sequentially, so that each key has a defined order.
type publisher struct {
	cluster *cluster
	source  *source
	name    string
	client  *client.Client
	rand    *rand.Rand
	sent    []history.Sent
}

// run publishes until ctx is done, and lets the last publish finish.
func (p *publisher) run(ctx context.Context) {
	for n := 1; ctx.Err() == nil; n++ {
		p.one(n)
		select {
		case <-time.After(pause/2 + time.Duration(p.rand.Int64N(int64(pause)))):
		case <-ctx.Done():
		}
	}
}

func (p *publisher) one(n int) {
	e := &event{ID: fmt.Sprintf("%s-%d", p.name, n), Even: p.rand.IntN(2) == 0}
	if p.source.ordered {
		e.Key = fmt.Sprintf("%s.%d", p.name, n%keys)
	}
	s := history.Sent{ID: e.ID, Source: p.source.String(), Key: e.Key, Began: time.Now()}
	for _, name := range p.source.subscribers {
		if e.Even || !choosy(name) {
			s.Subscribers = append(s.Subscribers, name)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), publishTimeout)
	defer cancel()
	err := p.source.publish(ctx, p, e)
	s.Ended, s.Accepted = time.Now(), err == nil
	if err != nil {
		s.Note = err.Error()
	}
	p.sent = append(p.sent, s)
}

// choosy subscribers filter their events.
func choosy(subscriber string) bool { return strings.HasSuffix(subscriber, "-even") }

// load is the set of all publishers.
type load struct {
	stop context.CancelFunc
	done sync.WaitGroup
	all  []*publisher
}

func startLoad(c *cluster, cl *client.Client, seed uint64) *load {
	ctx, cancel := context.WithCancel(context.Background())
	l := &load{stop: cancel}
	for _, s := range sources() {
		for i := range publishers {
			p := &publisher{cluster: c, source: s, name: fmt.Sprintf("%s-%d", s.name, i+1), client: cl}
			p.rand = rand.New(rand.NewPCG(seed, uint64(len(l.all))))
			l.all = append(l.all, p)
			l.done.Go(func() { p.run(ctx) })
		}
	}
	return l
}

// finish waits for the last events and returns all.
func (l *load) finish() (sent []history.Sent) {
	l.stop()
	l.done.Wait()
	for _, p := range l.all {
		sent = append(sent, p.sent...)
	}
	return sent
}
