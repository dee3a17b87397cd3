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

// workload has the calls of some queues. A call waits for a place in their common pool, and then for its own duration.
type workload struct {
	calls   int // of each queue
	length  func(r *rand.Rand, i int) time.Duration
	pool    func(now time.Duration) int // nil means no pool
	timeout time.Duration

	// seed is that of the latest run.
	seed uint64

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
	// arrives returns when an input arrives in its queue, in ascending order. By default, all arrive at once.
	arrives func(i int) time.Duration
	// group returns an input's group, which is below groups. By default, all are in one.
	group  func(i int) int
	groups int
	// partner, if set, serves the calls of group 0 instead of the pool. They do not count as healthy.
	partner *partner
}

// partner is one group's own bottleneck.
type partner struct {
	// places is how many calls it serves at once. Further ones wait, unless it refuses them.
	places  int
	refuses bool
	// rate is how many calls it takes in a second, if it has no places. It refuses the others.
	rate float64
}

type call struct {
	queue                 *queue
	group                 *group
	input, attempt        int
	began, ends, length   time.Duration
	ticket                window.QueueTicket
	pooled, fails, cached bool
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
	window.Queue
	// next is the input that arrives next. unstarted counts those that have not been tried, and retries those that are due again.
	number, next, unstarted, retries, running, retrying int
	start                                               time.Duration
	inputs                                              *rand.Rand
	groups                                              []*group
	// active holds the groups that have waiting calls, by their turns.
	active  []*group
	delayed calls // ends is when each retry is due
	// wake is when the window is asked again, unless a call ends before.
	wake time.Duration
}

type group struct {
	window.Group
	// waiting holds the first attempts, and then the retries that are due.
	waiting [2][]*call
}

// report describes the healthy inputs.
type report struct {
	// took is when the last one succeeded, and lastBegan when the last one was first tried.
	took, lastBegan time.Duration
	// latest is, for each group, the longest time from an input's arrival to its end.
	latest []time.Duration
	// firstBad is when the first other input began.
	firstBad time.Duration
	// length is the mean without a crowd.
	mean, median, p90, length time.Duration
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
	// freeAt is when each of the partner's places is free, and tokens how many calls its rate allowed at filled.
	freeAt []time.Duration
	tokens float64
	filled time.Duration
}

// run simulates the workload under a Window for each queue, or under a fixed limit if that is not 0.
func (w workload) run(seed uint64, fixed int) report {
	w.queues, w.cpus, w.places = cmp.Or(w.queues, 1), cmp.Or(w.cpus, 6), cmp.Or(w.places, ceiling)
	w.stagger = cmp.Or(w.stagger, 7*time.Second)
	w.groups, w.seed = max(w.groups, 1), seed
	if w.arrives == nil {
		w.arrives = func(int) time.Duration { return 0 }
	}
	if w.group == nil {
		w.group = func(int) int { return 0 }
	}
	s := &simulation{workload: w, random: rand.New(rand.NewPCG(seed, 0)), fixed: fixed}
	s.latest = make([]time.Duration, w.groups)
	if w.partner != nil {
		s.freeAt = make([]time.Duration, w.partner.places)
	}
	for n := range w.queues {
		start := time.Duration(n) * w.stagger
		q := &queue{number: n, unstarted: w.calls, start: start, wake: start, inputs: rand.New(rand.NewPCG(seed, uint64(n)+1))}
		for id := range w.groups {
			q.groups = append(q.groups, &group{Group: window.Group{ID: uint64(id), Name: fmt.Sprint("group ", id)}})
		}
		s.all = append(s.all, q)
		for i := range w.calls {
			if s.isHealthy(i) {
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
			backlogged = backlogged && q.unstarted > 0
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
	s.median = s.durations[len(s.durations)/2]
	s.p90, s.busy = s.durations[len(s.durations)*9/10], used/offered
	return s.report
}

func (s *simulation) isBad(i int) bool { return s.bad != nil && s.bad(i) }
func (s *simulation) isHealthy(i int) bool {
	return !s.isBad(i) && (s.partner == nil || s.group(i) != 0)
}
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

// newCall returns the first attempt at a queue's next input, which is the same under any limit.
func (s *simulation) newCall(q *queue) *call {
	c := &call{queue: q, group: q.groups[s.group(q.next)], input: q.next, attempt: 1, length: s.workload.length(q.inputs, q.next)}
	if s.oddFactor > 0 && q.number%2 == 1 {
		c.length = time.Duration(float64(c.length) * s.oddFactor)
	}
	if s.cached > 0 && q.inputs.Float64() < s.cached {
		c.cached, c.length = true, 5*ms
	}
	return c
}

// arrive moves the inputs and the retries that are due into their groups. It returns when the next one is.
func (s *simulation) arrive(q *queue) time.Duration {
	add := func(c *call) {
		g := c.group
		if len(g.waiting[0])+len(g.waiting[1]) == 0 {
			q.active = append(q.active, g)
		}
		kind := min(c.attempt-1, 1)
		q.retries += kind
		g.waiting[kind] = append(g.waiting[kind], c)
	}
	for ; q.next < s.calls && q.start+s.arrives(q.next) <= s.now; q.next++ {
		add(s.newCall(q))
	}
	for len(q.delayed) > 0 && q.delayed[0].ends <= s.now {
		add(heap.Pop(&q.delayed).(*call))
	}
	next := forever
	if q.next < s.calls {
		next = q.start + s.arrives(q.next)
	}
	if len(q.delayed) > 0 {
		next = min(next, q.delayed[0].ends)
	}
	return next
}

// pick returns the next call as the broker does: from the group with the fewest running calls, and with a third of the
// places for retries. If the groups' windows allow none, it returns when to try again.
func (s *simulation) pick(q *queue) (_ *call, wait time.Duration) {
	var first [2]*group
	wait = forever
	for _, g := range q.active {
		if limit, recheck := q.GroupLimit(s.clock(), s.load(q), g.Group); g.Running >= limit {
			wait = min(wait, recheck)
			continue
		}
		for kind, best := range first {
			if len(g.waiting[kind]) > 0 && (best == nil || g.Running < best.Running) {
				first[kind] = g
			}
		}
		if first[0] != nil && first[0].Running == 0 && (first[1] != nil || q.retries == 0) {
			break
		}
	}
	kind := 0
	retriesTurn := q.retrying == 0 || 3*(q.retrying+1) <= q.running
	if first[0] == nil || first[1] != nil && retriesTurn && first[1].Running <= first[0].Running {
		kind = 1
	}
	g := first[kind]
	if g == nil {
		return nil, wait
	}
	c := g.waiting[kind][0]
	g.waiting[kind] = g.waiting[kind][1:]
	q.retries -= kind
	if at := slices.Index(q.active, g); at == 0 {
		q.active = q.active[1:]
	} else {
		q.active = slices.Delete(q.active, at, at+1)
	}
	if len(g.waiting[0])+len(g.waiting[1]) > 0 {
		q.active = append(q.active, g)
	}
	return c, 0
}

// begin starts the calls that the limits allow. It returns when to try again.
func (s *simulation) begin(q *queue) time.Duration {
	next := s.arrive(q)
	for len(q.active) > 0 {
		if q.running >= min(s.limit(q), s.places) {
			return s.now + q.Recheck(s.clock(), s.load(q))
		}
		c, wait := s.pick(q)
		if c == nil {
			return min(next, s.now+wait)
		}
		if c.attempt > 1 {
			q.retrying++
		} else if q.unstarted--; s.isHealthy(c.input) {
			s.lastBegan = s.now
		} else if !s.isBad(c.input - 1) {
			s.firstBad = s.now
		}
		if s.fixed == 0 {
			c.ticket = q.Begin(s.clock(), s.load(q), c.group.Group)
		}
		q.running++
		c.group.Running++
		s.most = max(s.most, q.running)
		s.serve(c)
	}
	return next
}

// serve decides how a call ends, or puts it into the pool's line.
func (s *simulation) serve(c *call) {
	q := c.queue
	c.began = s.now
	switch {
	case s.isBad(c.input):
		c.ends, c.fails = s.now+min(s.failsAfter, s.timeout), true
	case !s.isHealthy(c.input):
		s.askPartner(c)
	case c.cached, q.number >= s.queues-s.unpooled:
		c.ends = s.now + c.length
	case s.refuses && s.inPool >= s.pool(s.now):
		c.ends, c.fails = s.now+5*ms, true
	default:
		s.line = append(s.line, c)
		s.enterPool()
		return
	}
	heap.Push(&s.begun, c)
}

func (s *simulation) askPartner(c *call) {
	p := s.partner
	slices.Sort(s.freeAt)
	s.tokens, s.filled = min(s.tokens+p.rate*(s.now-s.filled).Seconds(), max(p.rate, 1)), s.now
	switch {
	case s.tokens >= 1:
		s.tokens--
		c.ends = s.now + c.length
	case p.places == 0 || p.refuses && s.freeAt[0] > s.now:
		c.ends, c.fails = s.now+20*ms, true
	default:
		c.ends = min(max(s.freeAt[0], s.now)+c.length, s.now+s.timeout)
		s.freeAt[0] = max(s.freeAt[0], c.ends)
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
		q.End(s.clock(), s.load(q), c.group.Group, c.ticket, window.Call{Outcome: outcome, Ran: ran})
	}
	q.running--
	c.group.Running--
	q.wake = s.now
	if c.attempt > 1 {
		q.retrying--
	}
	if c.pooled {
		s.inPool--
	}
	again := outcome != window.Succeeded && c.attempt < attempts
	if again {
		backoff := time.Duration(s.random.Float64() * float64(time.Second<<c.attempt))
		retry := *c
		retry.attempt, retry.ends, retry.pooled, retry.fails = c.attempt+1, s.now+backoff, false, false
		heap.Push(&q.delayed, &retry)
	}
	if !s.isHealthy(c.input) {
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
		s.latest[c.group.ID] = max(s.latest[c.group.ID], s.now-q.start-s.arrives(c.input))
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
