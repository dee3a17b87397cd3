package quota

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// budgetTimeout bounds each write that a check causes.
	budgetTimeout = 5 * time.Second
	// budgetBus is the bus on which an app receives warnings, if it has one.
	budgetBus = "budgets"
	// mibMSPerGBSecond converts the meter's unit to the budget's.
	mibMSPerGBSecond = 1024 * 1000
)

// Budgets compares the usage of apps with their monthly budgets. All its fields are required.
type Budgets struct {
	Cluster   *cluster.Cluster
	Usage     func(context.Context, wire.UsageQuery) wire.UsageReport
	Publisher *publish.Publisher
	// Interval is the time between two comparisons.
	Interval time.Duration
	Logger   zerolog.Logger
}

// spending is what an app has used in one month.
type spending struct{ calls, memoryMiBMS uint64 }

// reached returns the highest threshold, in percent, that s reaches in either budget, or 0.
func (s spending) reached(l *clusterpb.Limits) uint32 {
	for _, percent := range []uint64{100, 80} {
		over := func(used, budget uint64) bool { return budget > 0 && used >= (budget*percent+99)/100 }
		if over(s.calls, uint64(l.GetBudgetCalls())) || over(s.memoryMiBMS, uint64(l.GetBudgetGbSeconds())*mibMSPerGBSecond) {
			return uint32(percent)
		}
	}
	return 0
}

// monthOf returns the start and the end of the calendar month of t, in UTC.
func monthOf(t time.Time) (from, until time.Time) {
	year, month, _ := t.UTC().Date()
	from = time.Date(year, month, 1, 0, 0, 0, 0, time.UTC)
	return from, from.AddDate(0, 1, 0)
}

// Watch runs on the leader until ctx is done. The next round repeats whatever fails.
func (b *Budgets) Watch(ctx context.Context) {
	for backoff.Sleep(ctx, b.Interval) {
		b.check(ctx, b.Interval/10)
		for _, app := range b.Cluster.View().Apps() {
			if s := app.BudgetStatus; s != nil && !s.GetAnnounced() {
				if err := b.announce(ctx, app); err != nil {
					b.Logger.Debug().Str("app", string(app.Name)).Err(err).Msg("budget warning not published yet")
					if errors.Is(err, context.DeadlineExceeded) {
						break // waiting for each app in turn would delay the next check
					}
				}
			}
		}
	}
}

// check records the thresholds that apps have newly reached. A status never falls
// within a month, because an unreachable node makes usage look lower.
func (b *Budgets) check(ctx context.Context, pause time.Duration) {
	apps := slices.DeleteFunc(b.Cluster.View().Apps(), func(a *state.App) bool {
		return a.Limits.GetBudgetCalls() == 0 && a.Limits.GetBudgetGbSeconds() == 0
	})
	now := b.Cluster.Clock().Now()
	from, until := monthOf(now)
	// An hour counts twice at the moment when a node commits it, so measure again before acting.
	var used map[string]spending
	for round := range 2 {
		if len(apps) == 0 || round > 0 && !backoff.Sleep(ctx, pause) {
			return
		}
		used = b.spent(ctx, from, until)
		apps = slices.DeleteFunc(apps, func(a *state.App) bool {
			return used[string(a.Name)].reached(a.Limits) <= a.BudgetReached(now)
		})
	}
	for _, app := range apps {
		s := used[string(app.Name)]
		status := &clusterpb.BudgetStatus{
			UntilUnixMs: until.UnixMilli(), Percent: s.reached(app.Limits), Calls: s.calls, GbSeconds: s.memoryMiBMS / mibMSPerGBSecond,
		}
		if b.putBudgetStatus(ctx, app, status) == nil {
			b.Logger.Warn().Str("app", string(app.Name)).Uint32("percent", status.GetPercent()).Msg("app reached a threshold of its monthly budget")
		}
	}
}

// spent returns each app's committed usage, plus the open hours of the nodes that respond.
func (b *Budgets) spent(ctx context.Context, from, until time.Time) map[string]spending {
	used := map[string]spending{}
	for _, r := range b.Usage(ctx, wire.UsageQuery{Since: from, Until: until}).Rows {
		s := used[r.App]
		used[r.App] = spending{s.calls + r.Invocations, s.memoryMiBMS + r.MemoryMiBMS}
	}
	return used
}

// announce publishes an app's status, and records that it has done so.
func (b *Budgets) announce(ctx context.Context, app *state.App) error {
	s := app.BudgetStatus
	l := app.Limits
	body, _ := json.Marshal(map[string]any{ // it holds only strings and numbers
		"app": app.Name, "month": time.UnixMilli(s.GetUntilUnixMs() - 1).UTC().Format("2006-01"), "percent": s.GetPercent(),
		"calls": s.GetCalls(), "gb_seconds": s.GetGbSeconds(), "budget_calls": l.GetBudgetCalls(), "budget_gb_seconds": l.GetBudgetGbSeconds(),
		"stopped": l.GetBudgetStop() && s.GetPercent() >= 100,
	})
	sum := sha256.Sum256(body) // a repeated announcement has the same id
	id := fmt.Sprintf("%x", sum[:16])
	publishing, cancel := context.WithTimeout(events.WithoutQuota(ctx), budgetTimeout)
	defer cancel()
	_, err := b.Publisher.Publish(publishing, state.SourceKey{Kind: state.BusSource, App: app.Name, Name: budgetBus}, publish.Event{
		ID: id, Dedup: id, ContentType: "application/json", Body: body,
		Own:        true,
		Attributes: map[string]string{events.AttrSource: "covey.budgets", events.AttrType: "BudgetThresholdReached", events.AttrSubject: string(app.Name)},
	})
	if err != nil && !errors.Is(err, publish.ErrNoSource) {
		return err
	}
	announced := proto.CloneOf(s)
	announced.Announced = true
	return b.putBudgetStatus(ctx, app, announced)
}

func (b *Budgets) putBudgetStatus(ctx context.Context, app *state.App, status *clusterpb.BudgetStatus) error {
	ctx, cancel := context.WithTimeout(ctx, budgetTimeout)
	defer cancel()
	op := &clusterpb.PutBudgetStatus{App: string(app.Name), Status: status, ExpectedRevision: app.Revision()}
	return b.Cluster.Submit(ctx, &clusterpb.Command{Op: &clusterpb.Command_PutBudgetStatus{PutBudgetStatus: op}})
}
