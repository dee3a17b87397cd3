package store

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

const (
	// surveyStep is how many entries one read adds to the zone maps. Other surveys wait for that read, and it keeps old pages of the file.
	// A request takes up to surveySteps of them to catch up with writes, but only one to fill new maps.
	surveyStep, surveySteps = 10_000, 6
	// maxCauses is how many causes a survey names.
	maxCauses = 20
	// resultsPart names the results in a place. It sorts after the names of queues.
	resultsPart = "~"
)

// Survey counts the messages and results that a request selects, and lists a page of them. leased has the sorted sequence
// numbers of the running messages, by queue. The first surveys read every entry once, a step each, and until then only respond
// that they are counting. Later ones read their page, and the neighbours of the entries that have changed.
func (st *Store) Survey(req *eventspb.SurveyRequest, nowMs int64, leased map[string][]uint64) (*eventspb.SurveyResponse, error) {
	res, _, err := st.survey(req, nowMs, leased)
	return res, err
}

// survey also returns how many entries it has read.
func (st *Store) survey(req *eventspb.SurveyRequest, nowMs int64, leased map[string][]uint64) (res *eventspb.SurveyResponse, reads int, _ error) {
	s := &survey{req: req, nowMs: nowMs, untilMs: cmp.Or(req.GetUntilUnixMs(), math.MaxInt64), leased: leased}
	place, err := base64.RawURLEncoding.DecodeString(req.GetFrom())
	if err != nil {
		return nil, 0, fmt.Errorf("%w: %.100q is not a place in a list", events.ErrInvalid, req.GetFrom())
	}
	s.fromPart, s.fromKey, _ = strings.Cut(string(place), "\x00")
	for range surveySteps {
		if res, err := s.step(st); err != nil || res != nil {
			return res, s.reads, err
		}
		filling := slices.ContainsFunc(s.parts, func(p part) bool { return p.filling })
		if filling && s.reads >= surveyStep {
			break
		}
	}
	return &eventspb.SurveyResponse{Counting: true}, s.reads, nil
}

// step updates the survey's maps within one read. It returns nil if they need more.
func (s *survey) step(st *Store) (res *eventspb.SurveyResponse, _ error) {
	st.zones.surveying.Lock()
	defer st.zones.surveying.Unlock()
	st.zones.catchUp(s.nowMs)
	err := st.read(func(v *view) {
		if s.v = v; s.prepare(&st.zones) {
			res = s.count()
			s.list(res)
		}
	})
	if err != nil {
		st.zones.reset() // the step may have ended halfway
	}
	return res, err
}

// survey answers one request.
type survey struct {
	req               *eventspb.SurveyRequest
	nowMs, untilMs    int64
	leased            map[string][]uint64
	fromPart, fromKey string
	reads             int

	v     *view
	group uint64
	parts []part // sorted by name
}

// part is a list or a keyspace that a survey covers.
type part struct {
	*zoneMap
	src  source
	name string
	// list and leased are set for live messages, and letters for dead ones.
	list    uint64
	leased  []uint64
	letters bool
	// filling means that its map has yet to read some entries for the first time.
	filling bool
}

// prepare finds the parts, and reports whether their maps are up to date.
func (s *survey) prepare(zones *zoneMaps) (ready bool) {
	s.parts = nil
	queues := slices.Compact(slices.Sorted(slices.Values(s.req.GetQueues())))
	if name := s.req.GetGroup(); name != "" {
		in := s.req.GetResults()
		if len(queues) > 0 {
			in = queues[0]
		}
		if s.group = s.v.groupID(in, name); s.group == 0 {
			return true
		}
	}
	ready = true
	budget := surveyStep
	add := func(r keyRange, p part) {
		var isNew bool
		p.zoneMap, isNew = zones.open(r, s.group, s.nowMs)
		current := !isNew && p.refresh(p.src, s.nowMs, &budget)
		p.filled = p.filled || current
		p.filling = !p.filled
		ready = ready && current
		s.parts = append(s.parts, p)
	}
	for _, name := range queues {
		q := s.v.queue(name)
		if id := q.GetWaiting().GetId(); q.GetWaiting().GetCount() > 0 {
			add(keyRange{messages, id}, part{src: listSource{s, name, id, false}, name: name, list: id, leased: s.leased[name]})
		}
		if id := q.GetDead().GetId(); q.GetDead().GetCount() > 0 {
			add(keyRange{messages, id}, part{src: listSource{s, name, id, true}, name: name, letters: true})
		}
	}
	if s.req.GetResults() == "" {
		return ready
	}
	if k := s.v.keyspace(s.req.GetResults()); k.GetCount() > 0 {
		add(keyRange{items, k.GetId()}, part{src: resultSource{s, k.GetId()}, name: resultsPart})
	}
	return ready
}

// selectsButCause applies the request's filters to a class, except for that of the cause.
func (s *survey) selectsButCause(c class) bool {
	ofFunction := c.function == "" || s.req.GetFunction() == "" || c.function == s.req.GetFunction() // the request names only that function's queues
	return c.stage != eventspb.Stage_STAGE_UNSPECIFIED && ofFunction && (s.req.GetErrorType() == "" || c.errorType == s.req.GetErrorType())
}

func (s *survey) selects(c class) bool {
	return s.selectsButCause(c) && (s.req.GetCause() == "" || c.cause == s.req.GetCause())
}

func (s *survey) inPeriod(ms int64) bool {
	return (s.req.GetSinceUnixMs() == 0 || ms >= s.req.GetSinceUnixMs()) && ms < s.untilMs
}

func (s *survey) outsidePeriod(z *zone) bool {
	return s.req.GetSinceUnixMs() != 0 && z.newestMs < s.req.GetSinceUnixMs() || z.oldestMs >= s.untilMs
}

// countPart passes add the number of a part's entries of each class within the request's period, perhaps in several pieces.
func (s *survey) countPart(p *part, add func(c class, n int)) {
	totals := p.totals
	if !s.inPeriod(p.oldestMs) || !s.inPeriod(p.newestMs) {
		totals = make([]int, len(p.totals))
		for i := range p.zones {
			switch z := &p.zones[i]; {
			case s.outsidePeriod(z):
			case s.inPeriod(z.oldestMs) && s.inPeriod(z.newestMs):
				for _, c := range z.counts {
					totals[c.class] += int(c.count)
				}
			default:
				p.scan(p.src, i, func(key string, value []byte) bool {
					if f := p.src.facts(key, value); s.inPeriod(f.acceptedMs) {
						add(f.class, 1)
					}
					return true
				})
			}
		}
	}
	for i, n := range totals {
		add(p.classes[i], n)
	}
	s.eachLeased(p, func(_ string, _ []byte, f facts) {
		add(f.class, -1)
		f.stage = eventspb.Stage_STAGE_RUNNING
		add(f.class, 1)
	})
}

// eachLeased visits a part's running messages within the request's period.
func (s *survey) eachLeased(p *part, visit func(key string, value []byte, f facts)) {
	for _, seq := range p.leased {
		key, value := string(number(nil, seq)), s.v.get(messages, seqKey(p.list, seq))
		if value == nil {
			continue
		}
		if f := p.src.facts(key, value); s.inPeriod(f.acceptedMs) {
			visit(key, value, f)
		}
	}
}

// count returns a response without entries.
func (s *survey) count() *eventspb.SurveyResponse {
	res := &eventspb.SurveyResponse{}
	counts := make([]int, len(eventspb.Stage_name))
	causes := map[string]*eventspb.CauseCount{}
	failures := s.req.GetStage() == eventspb.Stage_STAGE_FAILED || s.req.GetStage() == eventspb.Stage_STAGE_RETRYING
	for _, p := range s.parts {
		s.countPart(&p, func(c class, n int) {
			var letters uint64
			if p.letters {
				letters = uint64(n)
			}
			if s.selects(c) {
				counts[c.stage] += n
				res.Letters += letters
			}
			if failures && n > 0 && c.stage == s.req.GetStage() && s.selectsButCause(c) {
				if causes[c.cause] == nil {
					causes[c.cause] = &eventspb.CauseCount{Cause: c.cause}
				}
				causes[c.cause].Count += uint64(n)
				causes[c.cause].Letters += letters
			}
		})
	}
	for _, n := range counts {
		res.Counts = append(res.Counts, uint64(max(n, 0))) // a message may have arrived and begun since its zone was read
	}
	ranked := slices.SortedFunc(maps.Values(causes), func(a, b *eventspb.CauseCount) int {
		return cmp.Or(cmp.Compare(b.GetCount(), a.GetCount()), cmp.Compare(a.GetCause(), b.GetCause()))
	})
	res.Causes = ranked[:min(len(ranked), maxCauses)]
	for _, c := range ranked[len(res.Causes):] {
		res.OtherCauses += c.GetCount()
	}
	return res
}

// found is an entry that a survey has not decoded yet.
type found struct {
	key   string
	value []byte
}

// list adds the page's entries to a response.
func (s *survey) list(res *eventspb.SurveyResponse) {
	if s.req.GetMax() <= 0 {
		return
	}
	backward := s.req.GetBackward()
	descending := s.req.GetStage() >= eventspb.Stage_STAGE_FAILED != backward
	passed := func(order int, descending bool) bool { return order != 0 && order < 0 != descending }
	page := newPage(s.req.GetMax())
	if backward {
		slices.Reverse(s.parts)
		defer func() { slices.Reverse(res.Entries) }()
	}
	for _, p := range s.parts {
		if res.More || s.fromPart != "" && passed(strings.Compare(p.name, s.fromPart), backward) {
			continue
		}
		s.eachBatch(&p, descending, func(batch []found) bool {
			if descending {
				slices.Reverse(batch)
			}
			for _, f := range batch {
				if p.name == s.fromPart && (f.key == s.fromKey || passed(strings.Compare(f.key, s.fromKey), descending)) {
					continue
				}
				if !s.lists(&p, f) {
					continue
				}
				e := p.src.surveyed(f.key, f.value)
				e.Place = base64.RawURLEncoding.EncodeToString([]byte(p.name + "\x00" + f.key))
				if res.More = !page.add(proto.Size(e)); res.More {
					return false
				}
				res.Entries = append(res.Entries, e)
			}
			return true
		})
	}
}

// lists reports whether an entry of eachBatch belongs in the list.
func (s *survey) lists(p *part, e found) bool {
	f := p.src.facts(e.key, e.value)
	if _, running := slices.BinarySearch(p.leased, seqOfKey(e.key)); running {
		f.stage = eventspb.Stage_STAGE_RUNNING
	}
	return f.stage == s.req.GetStage() && s.selects(f.class) && s.inPeriod(f.acceptedMs)
}

// eachBatch visits the zones of a part that have entries of the listed stage, beginning at the request's place. Each batch ascends.
func (s *survey) eachBatch(p *part, descending bool, visit func([]found) bool) {
	var batch []found
	if s.req.GetStage() == eventspb.Stage_STAGE_RUNNING {
		s.eachLeased(p, func(key string, value []byte, _ facts) { batch = append(batch, found{key, value}) })
		visit(batch)
		return
	}
	wanted := make([]bool, len(p.classes))
	for i, c := range p.classes {
		wanted[i] = p.totals[i] > 0 && c.stage == s.req.GetStage() && s.selects(c)
	}
	if !slices.Contains(wanted, true) {
		return
	}
	i, step := 0, 1
	if descending {
		i, step = len(p.zones)-1, -1
	}
	if p.name == s.fromPart {
		i = p.find(s.fromKey)
	}
	for ; 0 <= i && i < len(p.zones); i += step {
		if z := &p.zones[i]; s.outsidePeriod(z) || !slices.ContainsFunc(z.counts, func(c classCount) bool { return wanted[c.class] }) {
			continue
		}
		batch = batch[:0]
		p.scan(p.src, i, func(key string, value []byte) bool {
			batch = append(batch, found{key, value})
			return true
		})
		if !visit(batch) {
			return
		}
	}
}
