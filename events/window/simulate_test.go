package window_test

import (
	"cmp"
	"container/heap"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/covey-dev/covey/events/window"
)

const (
	ms = time.Millisecond
	// ceiling is the broker's limit for three nodes.
	ceiling = 3072
	forever = 1000 * time.Hour
)

// workload is a backlog in each of some queues. A call waits for a place in their common pool, and then for its own duration.
type workload struct {
	calls   int // of each queue
	length  func(r *rand.Rand, i int) time.Duration
	pool    func(now time.Duration) int // nil means no pool
	timeout time.Duration

	queues, cpus int // by default 1 and 6
	places       int // how many calls the nodes' memory allows, by default ceiling
	// stagger is the time between the starts of two queues' backlogs, by default 7 s.
	stagger time.Duration
	// oddFactor multiplies the lengths in every second queue, unless it is 0.
	oddFactor float64
	// cached is the share of calls that end after 5 ms without the pool.
	cached float64
	// unordered means that the pool picks any waiting call, as Go's database/sql does.
	unordered bool
	// apart means that the windows cannot see each other, like those of several nodes for one Kafka topic.
	apart bool
	// unpooled is how many of the last queues do not use the pool.
	unpooled int
	// refuses means that the pool fails a call at once if it has no place.
	refuses bool
	// bad selects the inputs that never succeed. They need no place in the pool, and fail after failsAfter.
	bad        func(i int) bool
	failsAfter time.Duration
}

type call struct {
	queue               *queue
	input, attempt      int
	began, ends, length time.Duration
	ticket              window.Ticket
	pooled, fails       bool
}

type calls []*call

func (h calls) Len() int           { return len(h) }
func (h calls) Less(i, j int) bool { return h[i].ends < h[j].ends }
func (h calls) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *calls) Push(x any)        { *h = append(*h, x.(*call)) }
func (h *calls) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

type queue struct {
	window.Window
	number, next, running, retrying int
	retries                         calls // ends is when each is due
	// wake is when the window is asked again, unless a call ends before.
	wake time.Duration
}

// report describes the healthy inputs.
type report struct {
	// took is when the last one succeeded, and lastBegan when the last one was first tried.
	took, lastBegan time.Duration
	// firstBad is when the first other input began.
	firstBad time.Duration
	// length is the mean without a crowd.
	mean, p90, length time.Duration
	// failed counts those whose first attempt did not succeed.
	timeouts, failed, most int
	// busy is the part of the pool's time in which it worked, from the start of the last queue until the first was empty.
	busy float64
}

func (r report) String() string {
	return fmt.Sprintf("%.1f s, last begun at %.1f s, %d ms a call, p90 %d ms, %d timeouts, %d failed, at most %d, %.0f %% busy",
		r.took.Seconds(), r.lastBegan.Seconds(), r.mean.Milliseconds(), r.p90.Milliseconds(), r.timeouts, r.failed, r.most, 100*r.busy)
}

type simulation struct {
	workload
	report
	random      *rand.Rand
	neighbors   window.Neighbors
	fixed       int
	now         time.Duration
	all         []*queue
	line, begun calls
	inPool      int
	left        int
	durations   []time.Duration
}

// run simulates the workload under a Window for each queue, or under a fixed limit if that is not 0.
func (w workload) run(seed uint64, fixed int) report {
	w.queues, w.cpus, w.places = cmp.Or(w.queues, 1), cmp.Or(w.cpus, 6), cmp.Or(w.places, ceiling)
	w.stagger = cmp.Or(w.stagger, 7*time.Second)
	s := &simulation{workload: w, random: rand.New(rand.NewPCG(seed, 1)), fixed: fixed}
	for n := range w.queues {
		s.all = append(s.all, &queue{number: n, wake: time.Duration(n) * w.stagger})
		for i := range w.calls {
			if !s.isBad(i) {
				s.left++
			}
		}
	}
	var used, offered float64
	for s.left > 0 && s.now < 24*time.Hour {
		next := s.now + time.Second
		backlogged := s.now >= time.Duration(w.queues-1)*w.stagger
		for _, q := range s.all {
			if s.now >= q.wake {
				q.wake = s.begin(q)
			}
			next = min(next, q.wake)
			backlogged = backlogged && q.next < w.calls
		}
		s.enterPool()
		if len(s.begun) > 0 {
			next = min(next, s.begun[0].ends)
		}
		if w.pool != nil && backlogged {
			used += float64(min(s.inPool, w.pool(s.now))) * (next - s.now).Seconds()
			offered += float64(w.pool(s.now)) * (next - s.now).Seconds()
		}
		s.now = next
		if len(s.begun) > 0 && s.begun[0].ends <= s.now {
			s.end(heap.Pop(&s.begun).(*call))
		}
	}
	slices.Sort(s.durations)
	for _, d := range s.durations {
		s.mean += d / time.Duration(len(s.durations))
	}
	s.p90, s.busy = s.durations[len(s.durations)*9/10], used/offered
	return s.report
}

func (s *simulation) isBad(i int) bool { return s.bad != nil && s.bad(i) }
func (s *simulation) clock() time.Time { return time.Unix(1e9, 0).Add(s.now) }
func (s *simulation) load(q *queue) window.Load {
	l := window.Load{Running: q.running, CPUs: s.cpus, Timeout: s.timeout}
	if !s.apart {
		l.Neighbors = &s.neighbors
	}
	return l
}

func (s *simulation) limit(q *queue) int {
	if s.fixed > 0 {
		return s.fixed
	}
	return q.Limit(s.clock(), s.load(q))
}

// begin starts the calls that the limit allows, with a third of them for retries. It returns when to try again.
func (s *simulation) begin(q *queue) time.Duration {
	for {
		due := len(q.retries) > 0 && q.retries[0].ends <= s.now
		if !due && q.next == s.calls {
			if len(q.retries) > 0 {
				return q.retries[0].ends
			}
			return forever
		}
		if q.running >= min(s.limit(q), s.places) {
			return s.now + q.Recheck(s.clock(), s.load(q))
		}
		c := &call{queue: q, input: q.next, attempt: 1, began: s.now}
		if due && (q.next == s.calls || q.retrying == 0 || 3*(q.retrying+1) <= q.running) {
			earlier := heap.Pop(&q.retries).(*call)
			c.input, c.attempt = earlier.input, earlier.attempt+1
			q.retrying++
		} else if q.next++; !s.isBad(c.input) {
			s.lastBegan = s.now
		} else if !s.isBad(c.input - 1) {
			s.firstBad = s.now
		}
		c.length = s.workload.length(s.random, c.input)
		if s.fixed == 0 {
			c.ticket = q.Begin(s.clock(), s.load(q))
		}
		if s.oddFactor > 0 && q.number%2 == 1 {
			c.length = time.Duration(float64(c.length) * s.oddFactor)
		}
		q.running++
		s.most = max(s.most, q.running)
		switch {
		case s.isBad(c.input):
			c.ends, c.fails = s.now+min(s.failsAfter, s.timeout), true
			heap.Push(&s.begun, c)
		case s.cached > 0 && s.random.Float64() < s.cached:
			c.length = 5 * ms
			fallthrough
		case q.number >= s.queues-s.unpooled:
			c.ends = s.now + c.length
			heap.Push(&s.begun, c)
		case s.refuses && s.inPool >= s.pool(s.now):
			c.ends, c.fails = s.now+5*ms, true
			heap.Push(&s.begun, c)
		default:
			s.line = append(s.line, c)
			s.enterPool()
		}
	}
}

func (s *simulation) enterPool() {
	for len(s.line) > 0 && (s.pool == nil || s.inPool < s.pool(s.now)) {
		if s.unordered {
			s.line.Swap(0, s.random.IntN(len(s.line)))
		}
		c := s.line[0]
		s.line = s.line[1:]
		c.ends, c.pooled = max(min(s.now+c.length, c.began+s.timeout), s.now), true
		s.inPool++
		heap.Push(&s.begun, c)
	}
}

func (s *simulation) end(c *call) {
	q, ran := c.queue, s.now-c.began
	outcome, attempts := window.Succeeded, 12
	if ran >= s.timeout {
		outcome, attempts = window.TimedOut, 3
	} else if c.fails {
		outcome = window.Failed
	}
	if s.fixed == 0 {
		q.End(s.clock(), s.load(q), c.ticket, window.Call{Outcome: outcome, Ran: ran})
	}
	q.running--
	q.wake = s.now
	if c.attempt > 1 {
		q.retrying--
	}
	if c.pooled {
		s.inPool--
	}
	again := outcome != window.Succeeded && c.attempt < attempts
	if again {
		c.ends = s.now + time.Duration(s.random.Float64()*float64(time.Second<<c.attempt))
		heap.Push(&q.retries, c)
	}
	if s.isBad(c.input) {
		return
	}
	if outcome == window.TimedOut {
		s.timeouts++
	}
	if outcome != window.Succeeded && c.attempt == 1 {
		s.failed++
	}
	if !c.fails {
		s.durations = append(s.durations, ran)
		s.report.length += (c.length - s.report.length) / time.Duration(len(s.durations))
	}
	if !again {
		s.left--
		s.took = s.now
	}
}

func even(d time.Duration) func(*rand.Rand, int) time.Duration {
	return func(r *rand.Rand, _ int) time.Duration { return time.Duration(float64(d) * (0.9 + 0.2*r.Float64())) }
}

func skewed(median time.Duration) func(*rand.Rand, int) time.Duration {
	return func(r *rand.Rand, _ int) time.Duration {
		return min(time.Duration(float64(median)*math.Exp(r.NormFloat64())), 15*time.Second)
	}
}

func either(a, b time.Duration) func(*rand.Rand, int) time.Duration {
	return func(r *rand.Rand, i int) time.Duration { return even([]time.Duration{a, b}[r.IntN(2)])(r, i) }
}

func then(a time.Duration, n int, b time.Duration) func(*rand.Rand, int) time.Duration {
	return func(r *rand.Rand, i int) time.Duration {
		if i < n {
			return even(a)(r, i)
		}
		return even(b)(r, i)
	}
}

func pool(first, after10s int) func(time.Duration) int {
	return func(now time.Duration) int {
		if now < 10*time.Second {
			return first
		}
		return after10s
	}
}

func between(from, to int) func(int) bool { return func(i int) bool { return from <= i && i < to } }
