package chaos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/durabletest"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

const (
	teller   = "teller"
	accounts = 10
	// booking is the name of a step, which adds an amount to an account.
	booking = "account%d_%d"
)

// bank moves money with durable executions: a debit, a wait and a credit. Its books are outside the
// cluster. Like a payment provider, it books once per idempotency key, which is the ARN and the step.
type bank struct {
	c       *cluster
	books   durabletest.Witness
	clients []*durabletest.Client // each tries another node first
	arns    []string              // by transfer
	starts  sync.WaitGroup
}

// payment returns the accounts and the amount of a transfer.
func payment(i int) (from, to, amount int) { return i % accounts, (3*i + 1) % accounts, i + 1 }

// newBank deploys the teller. Functions must be able to see the socket.
func newBank(c *cluster, socket string) *bank {
	b := &bank{c: c}
	l, err := net.Listen("unix", socket)
	if err := errors.Join(err, os.Chmod(socket, 0o666)); err != nil {
		c.t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() { _ = http.Serve(l, &b.books) }) // until the cleanup
	c.t.Cleanup(func() { _ = l.Close(); serving.Wait(); b.starts.Wait() })
	for i := range c.nodes {
		cl := durabletest.NewClient(c.token)
		for _, m := range slices.Concat(c.nodes[i:], c.nodes[:i]) {
			cl.Endpoints = append(cl.Endpoints, "http://"+m.api())
		}
		cl.HTTP.Timeout, b.clients = publishTimeout, append(b.clients, cl)
	}
	nodetest.Deploy(c.t, c.admin, teller, filepath.Join(c.bin, "durable"), wire.FunctionSpec{
		Durable: true, Concurrency: 16, Env: map[string]string{durabletest.WitnessVariable: socket},
	})
	return b
}

// open spreads the transfers over a run, and returns at once. A run of four minutes has 1,000.
func (b *bank) open(length time.Duration) {
	b.arns = make([]string, min(1000, length/(240*time.Millisecond)))
	turns := make(chan struct{}, 16) // or the retries that pile up in an outage would keep the cluster down
	for i := range b.arns {
		b.starts.Go(func() {
			wait(b.c.t.Context(), length/time.Duration(len(b.arns))*time.Duration(i))
			turns <- struct{}{}
			defer func() { <-turns }()
			from, to, amount := payment(i)
			order := durabletest.Order{Before: fmt.Sprintf(booking, from, -amount), Seconds: int64(i % 5), After: fmt.Sprintf(booking, to, amount)}
			if i%21 == 0 {
				order.Padding = 200 << 10 // a blob
			}
			name := fmt.Sprint("transfer-", i)
			b.arns[i] = b.start(i, name, order)
			if again := b.start(i+1, name, order); again != b.arns[i] {
				b.c.t.Errorf("%s started both %q and %q", name, b.arns[i], again)
			}
		})
	}
}

// start repeats a start until a node accepts it. Even a 4xx is temporary on a node that is being replaced.
func (b *bank) start(via int, name string, order durabletest.Order) string {
	ctx, cancel := context.WithTimeout(b.c.t.Context(), 2*waitTimeout)
	defer cancel()
	for ; ; via++ {
		arn, err := b.clients[via%len(b.clients)].Start(ctx, teller, name, order)
		if err == nil {
			return arn
		} else if wait(ctx, time.Second); ctx.Err() != nil {
			b.c.t.Errorf("start %s: %v", name, err)
			return ""
		}
	}
}

func (b *bank) awaitSuccess(arn string) {
	var x durabletest.Execution
	b.c.persist("finish "+arn, func(ctx context.Context) (err error) {
		if x, err = b.clients[0].Get(ctx, arn); err == nil && x.EndTimestamp == 0 {
			err = errors.New("it is " + x.Status)
		}
		return err
	})
	if x.Status != "SUCCEEDED" {
		b.c.t.Fatalf("%s did not succeed: %+v", arn, x)
	}
}

// audit waits for every transfer and checks the books.
func (b *bank) audit() {
	b.starts.Wait()
	for _, arn := range b.arns {
		b.awaitSuccess(arn)
	}
	summary, err := checkBooks(b.arns, b.books.Notes())
	if b.c.t.Logf("%d bank transfers: %s", len(b.arns), summary); err != nil {
		b.c.t.Error(err)
	}
}

// checkBooks compares the steps that ran with the transfers that were accepted.
func checkBooks(arns []string, notes []durabletest.Note) (summary string, err error) {
	summary, err = durabletest.CheckSteps(notes)
	var got, want [accounts]int
	booked := map[string][]string{} // steps by execution
	for _, n := range notes {
		if !n.Acknowledged && !slices.Contains(booked[n.Execution], n.Step) {
			var account, amount int
			_, malformed := fmt.Sscanf(n.Step, booking, &account, &amount)
			got[account] += amount
			booked[n.Execution], err = append(booked[n.Execution], n.Step), errors.Join(err, malformed)
		}
	}
	for i, arn := range arns {
		from, to, amount := payment(i)
		want[from] -= amount
		want[to] += amount
		if len(booked[arn]) != 2 {
			err = errors.Join(err, fmt.Errorf("%s is lost: it booked %v", arn, booked[arn]))
		}
		delete(booked, arn)
	}
	for arn, steps := range booked {
		err = errors.Join(err, fmt.Errorf("%s is a second start: it booked %v", arn, steps))
	}
	if got != want {
		err = errors.Join(err, fmt.Errorf("the balances are %v, want %v", got, want))
	}
	return summary, err
}

// checkTimers sets the events leader's clock ten days ahead. Timers fire in the order of their
// dates, so a wait that starts afterwards would not end before a wait of one day that fired early.
func (b *bank) checkTimers() {
	if !skewable {
		return
	}
	long := b.start(0, "long", durabletest.Order{Seconds: 24 * 60 * 60})
	waits := func(ctx context.Context) error { _, err := b.clients[0].Suspended(ctx, long); return err }
	b.c.persist("begin the long wait", waits)
	testenv.Within(b.c.t, waitTimeout, "move the leader's clock", func() error {
		m, err := b.c.eventsLeader()
		if err != nil {
			return err
		}
		return m.setClock(240 * time.Hour)
	})
	b.awaitSuccess(b.start(0, "short", durabletest.Order{Seconds: 2}))
	b.c.persist("keep waiting despite the leader's clock", waits)
}

func TestBooksShowWhatIsWrong(t *testing.T) {
	t.Parallel()
	step := func(arn, name, run string) []durabletest.Note {
		return []durabletest.Note{{Execution: arn, Step: name, Run: run}, {Execution: arn, Step: name, Run: run, Acknowledged: true}}
	}
	debit, credit, again := step("a", "account0_-1", "x"), step("a", "account1_1", "y"), step("a", "account0_-1", "z")
	for _, tc := range []struct {
		name, want string
		notes      []durabletest.Note
	}{
		{"replayed", "<nil>", slices.Concat(debit, debit[1:], credit)},
		{"interrupted", "<nil>", slices.Concat(again[:1], debit, credit)},
		{"never ran", "is lost", nil},
		{"stranded", "is lost", debit},
		{"started twice", "second start", slices.Concat(debit, credit, step("b", "account0_-1", "v"), step("b", "account1_1", "w"))},
		{"forgot a step", "ran again", slices.Concat(debit, again, credit)},
		{"wrong input", "balances", slices.Concat(debit, step("a", "account2_1", "y"))},
	} {
		if _, err := checkBooks([]string{"a"}, tc.notes); !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("%s: got %v, want %q", tc.name, err, tc.want)
		}
	}
}
