package inspect

import (
	"context"
	"fmt"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/ops/quota"
)

const (
	// fullPercent is the use of a quota from which the status warns. Large writes already fail there.
	fullPercent = 90
	// maxFull is how many quotas the status names.
	maxFull = 10
	// storageTimeout keeps an events group without a leader from delaying the status.
	storageTimeout = 2 * time.Second
)

// stored returns what each account stores. Only those that are nearly full have more than UsedBytes.
func (in *Inspector) stored(ctx context.Context) map[string]wire.Storage {
	ctx, cancel := context.WithTimeout(ctx, storageTimeout)
	defer cancel()
	totals, _ := in.cfg.Quotas.Stored(ctx) // the cause has an alert of its own
	stored := map[string]wire.Storage{}
	for account, used := range totals {
		stored[account] = wire.Storage{UsedBytes: used}
		if 100*used/in.cfg.Quotas.Limit(account) < fullPercent {
			continue
		}
		if usage, err := in.cfg.Quotas.Usage(ctx, account); err == nil { // the alert is right without the details
			stored[account] = *usage
		}
	}
	return stored
}

// fullAccounts warns of the apps and patterns that have nearly used up a quota.
func (in *Inspector) fullAccounts(stored map[string]wire.Storage, streams []*eventspb.StreamInfo) (alerts []wire.Alert) {
	view := in.cluster.View()
	if used, limit := view.ClusterState(); 100*used/limit >= fullPercent {
		alerts = append(alerts, wire.Alert{
			Severity: wire.Warning, Text: fmt.Sprintf("the apps together use %d%% of the memory for state, beyond which deploys fail", 100*used/limit),
			Remedy: "see `covey app list`; delete the apps that you do not need, or give the voters more memory",
		})
	}
	for _, app := range view.AllApps() {
		warn := func(what, effect string, used, limit uint64) {
			if percent := 100 * used / limit; percent >= fullPercent && len(alerts) < maxFull {
				raise := fmt.Sprintf("run `covey app limits '%s' --max-%s SIZE`", app.Name, what)
				remedy := fmt.Sprintf("see `covey app show '%s'`; delete what it does not need, or %s", app.Name, raise)
				if what == "storage" {
					if hasStateBucket(view, app.Name) {
						remedy = fmt.Sprintf("%s, because deleting from a Worker's D1, KV or Durable Objects frees no space, and fails at the quota; "+
							"for other data that you could delete, see `covey app show '%s'`", raise, app.Name)
					}
					remedy = quota.ResultRemedy(string(app.Name), stored[string(app.Name)].ResultBytes, used) + remedy + retentionRemedy(view, streams, app.Name)
				}
				alerts = append(alerts, wire.Alert{
					Severity: wire.Warning, Text: fmt.Sprintf("app %s uses %d%% of its %s quota, beyond which %s", app.Name, percent, what, effect),
					Remedy: remedy,
				})
			}
		}
		if name := string(app.Name); view.Account(app.Name) == app.Name {
			warn("storage", "writes fail and accepted work may wait", stored[name].UsedBytes, in.cfg.Quotas.Limit(name))
			warn("state", "deploys fail", view.StateBytes(app.Name), view.StateQuota(app.Name))
		}
	}
	return alerts
}

// hasStateBucket reports whether a function keeps its data in an account. See docs/internals/platforms.md.
func hasStateBucket(view *state.View, account state.AppName) bool {
	for _, app := range view.AllApps() {
		if view.Account(app.Name) != account {
			continue
		}
		for _, bucket := range view.Sources(app.Name, state.BucketSource) {
			if view.IsStateBucket(app.Name, bucket.GetName()) {
				return true
			}
		}
	}
	return false
}
