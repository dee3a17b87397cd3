package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// surveyAll returns the counts of a request, and the IDs on all its pages.
func (l *fixture) surveyAll(req *eventspb.SurveyRequest, leased map[string][]uint64) (counts []uint64, ids []string) {
	l.t.Helper()
	for {
		res, err := l.Survey(req, l.ms, leased)
		if err != nil || res.GetCounting() {
			l.t.Fatalf("got %v, %v", res, err)
		}
		entries := res.GetEntries()
		if req.GetBackward() {
			slices.Reverse(entries)
		}
		for _, e := range entries {
			ids = append(ids, e.GetMessage().GetMessage().GetId()+e.GetResult().GetKey())
			req.From = e.GetPlace()
		}
		if !res.GetMore() {
			return res.GetCounts(), ids
		}
	}
}

// scanStages is what a survey must agree with: it reads every message.
func (l *fixture) scanStages(req *eventspb.SurveyRequest, leased map[string][]uint64) map[eventspb.Stage][]string {
	all := map[eventspb.Stage][]string{}
	for _, queue := range req.GetQueues() {
		for _, dead := range []bool{false, true} {
			page, err := l.Browse(&eventspb.BrowseRequest{Queue: queue, Dead: dead, Group: req.GetGroup(), Max: 1000})
			if err != nil || page.GetMore() {
				l.t.Fatalf("got %v, %v", page.GetMore(), err)
			}
			found := page.GetMessages()
			if dead {
				slices.Reverse(found)
			}
			for _, m := range found {
				if cause, _ := events.CauseOf(m.GetReason()); req.GetCause() != "" && cause != req.GetCause() {
					continue
				}
				stage := eventspb.Stage_STAGE_RETRYING
				switch {
				case dead:
					stage = eventspb.Stage_STAGE_FAILED
				case slices.Contains(leased[queue], m.GetSeq()):
					stage = eventspb.Stage_STAGE_RUNNING
				case m.GetDueMs() <= l.ms:
					stage = eventspb.Stage_STAGE_READY
				case m.GetReason() == "":
					stage = eventspb.Stage_STAGE_DELAYED
				}
				all[stage] = append(all[stage], m.GetMessage().GetId())
			}
		}
	}
	return all
}

// churn appends to a queue, and settles some of its messages at random. It returns a few that count as running.
func (l *fixture) churn(random *rand.Rand, queue string) (leased []uint64) {
	txn := &eventspb.Txn{}
	for i := range random.IntN(80) {
		a := inGroup(queue, fmt.Sprint(l.index, "-", i), []string{"", "g", "h"}[random.IntN(3)])
		a.DelayMs = []int64{0, 0, 40}[random.IntN(3)]
		txn.Appends = append(txn.Appends, a)
	}
	l.do(txn)
	waiting, err := l.Waiting(queue, 0, 1000)
	if err != nil {
		l.t.Fatal(err)
	}
	txn = &eventspb.Txn{}
	for _, m := range waiting {
		verdicts := []eventspb.Verdict{eventspb.Verdict_VERDICT_DONE, eventspb.Verdict_VERDICT_DEAD, eventspb.Verdict_VERDICT_RETRY}
		if n := random.IntN(20); n < len(verdicts) {
			s := settle(queue, m.GetSeq(), m.GetAttempt(), verdicts[n])
			s.Reason, s.DelayMs = fmt.Sprint([]string{"lost ", "late "}[random.IntN(2)], m.GetSeq()), 30
			txn.Settles = append(txn.Settles, s)
		} else if n == len(verdicts) && m.GetDueMs() <= l.ms {
			leased = append(leased, m.GetSeq())
		}
	}
	l.do(txn)
	if random.IntN(8) == 0 {
		l.do(&eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: queue}}})
	}
	return leased
}

func TestSurveyAgreesWithAScan(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	random := rand.New(rand.NewPCG(1, 2))
	queues := []string{callQueue, "async/app/other"}
	listed := map[eventspb.Stage]int{}
	for round := range 16 {
		leased := map[string][]uint64{}
		for _, queue := range queues {
			leased[queue] = l.churn(random, queue)
		}
		l.after(random.Int64N(30))
		for _, filter := range [][2]string{{}, {"g", ""}, {"", "lost #"}} {
			request := func() *eventspb.SurveyRequest {
				return &eventspb.SurveyRequest{Queues: queues, Group: filter[0], Cause: filter[1], Max: 70}
			}
			leased := leased
			if filter[0] != "" { // the broker passes only those of the group
				leased = nil
			}
			want := l.scanStages(request(), leased)
			for stage := eventspb.Stage_STAGE_READY; stage <= eventspb.Stage_STAGE_FAILED; stage++ {
				req := request()
				req.Stage, req.Backward = stage, round%2 == 1
				counts, ids := l.surveyAll(req, leased)
				if req.GetBackward() {
					slices.Reverse(ids)
				}
				if counts[stage] != uint64(len(want[stage])) || !slices.Equal(ids, want[stage]) {
					t.Fatalf("round %d, %v of %q: counted %d, listed\n%v, want\n%v", round, stage, filter, counts[stage], ids, want[stage])
				}
				listed[stage] += len(ids)
			}
		}
	}
	for stage, n := range listed {
		if n == 0 {
			t.Errorf("no message was %v", stage)
		}
	}
}

func TestSurveyReadsOnlyItsPageAndWhatHasChanged(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	for batch := range 10 {
		txn := &eventspb.Txn{}
		for i := range 500 {
			txn.Appends = append(txn.Appends, to(callQueue, fmt.Sprint(batch, "-", i)))
		}
		l.do(txn)
	}
	req := &eventspb.SurveyRequest{Queues: []string{callQueue}, Stage: eventspb.Stage_STAGE_READY, Max: 50}
	l.surveyAll(&eventspb.SurveyRequest{Queues: req.GetQueues()}, nil)
	l.do(&eventspb.Txn{Settles: []*eventspb.Settle{settle(callQueue, 2500, 1, eventspb.Verdict_VERDICT_DONE)}})
	res, reads, err := l.survey(req, l.ms, nil)
	if err != nil || res.GetCounts()[eventspb.Stage_STAGE_READY] != 4999 || reads > 3*zoneSize {
		t.Errorf("it read %d entries and counted %v: %v", reads, res.GetCounts(), err)
	}
}

func TestFirstSurveysReadOneStepEachAndLaterOnesCatchUp(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	const backlog = 2*surveyStep + 500
	add := func(prefix string) {
		for batch := range backlog / 500 {
			txn := &eventspb.Txn{}
			for i := range 500 {
				txn.Appends = append(txn.Appends, to(callQueue, fmt.Sprint(prefix, batch, "-", i)))
			}
			l.do(txn)
		}
	}
	add("a")
	req := &eventspb.SurveyRequest{Queues: []string{callQueue}}
	for _, counting := range []bool{true, true, false} {
		res, reads, err := l.survey(req, l.ms, nil)
		if err != nil || res.GetCounting() != counting || reads > surveyStep+zoneSize {
			t.Fatalf("it read %d entries, and returned %v, %v", reads, res, err)
		}
	}
	add("b")
	if counts, _ := l.surveyAll(req, nil); counts[eventspb.Stage_STAGE_READY] != 2*backlog {
		t.Errorf("it counted %v", counts)
	}
}

func TestFailedCallCountsOnceWithOrWithoutItsDeadLetter(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	l.do(&eventspb.Txn{Appends: []*eventspb.Append{to(callQueue, "a")}})
	l.do(&eventspb.Txn{
		Settles: []*eventspb.Settle{settle(callQueue, 1, 1, eventspb.Verdict_VERDICT_DEAD)},
		Puts:    []*eventspb.Put{{Keyspace: resultKeyspace, Key: "a", Value: []byte(`{"function":"f","status":"failed","reason":"because"}`)}},
	})
	for _, letters := range []uint64{1, 0} {
		req := &eventspb.SurveyRequest{Queues: []string{callQueue}, Results: resultKeyspace, Stage: eventspb.Stage_STAGE_FAILED, Max: 10}
		res, err := l.Survey(req, l.ms, nil)
		if err != nil || len(res.GetEntries()) != 1 || res.GetLetters() != letters || len(res.GetCauses()) != 1 || res.GetCauses()[0].GetCount() != 1 {
			t.Fatalf("with %d dead letters, got %v, %v", letters, res, err)
		}
		l.do(&eventspb.Txn{Purges: []*eventspb.Purge{{Queue: callQueue, Dead: true}}})
	}
}
