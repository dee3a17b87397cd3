package inspect

import (
	"context"
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/client/wire"
)

// maxBackfills is how many backfills the status names, and how many failing ones.
const maxBackfills = 10

// Backfills returns the unfinished backfills of typed tables, sorted by app and table. It returns none
// if the control leader, which runs them, does not respond.
func (in *Inspector) Backfills(ctx context.Context) []wire.Backfill {
	leader := in.cluster.Leader()
	if leader == "" {
		return nil
	}
	all, _ := in.backfills.Ask(ctx, leader, struct{}{}) // the cause has an alert of its own
	return all
}

func (in *Inspector) ownBackfills(struct{}) (all []wire.Backfill) {
	for _, work := range in.cfg.Backfills.Pending() {
		all = append(all, backfillOf(work))
	}
	return all
}

func backfillOf(work typed.Backfill) wire.Backfill {
	b := wire.Backfill{
		App: string(work.Table.App), Table: work.Table.Name,
		Indexes: work.Building, Expiry: work.ExpiryPending, Done: work.Backfilled, Items: work.Items,
	}
	switch {
	case work.Err == nil:
	case errors.Is(work.Err, events.ErrQuota):
		b.Error = "app " + b.App + " has used up its storage quota"
		b.Remedy = fmt.Sprintf("delete data or the index, or run `covey app limits '%s' --max-storage SIZE`", b.App)
	case errors.Is(work.Err, errdefs.ErrDiskFull):
		b.Error, b.Remedy = errdefs.Explain(work.Err, "delete data or the index, or give the voters more disk space")
	default:
		b.Error, b.Remedy = errdefs.Explain(work.Err, "")
	}
	return b
}

// backfillAlerts warns of the backfills that fail, and notes the progress of the others.
func backfillAlerts(all []wire.Backfill) (alerts []wire.Alert, notes []string) {
	for _, b := range all {
		table := fmt.Sprintf("table %s/%s", b.App, b.Table)
		if b.Error == "" {
			notes = append(notes, fmt.Sprintf("%s is %s: %s", table, b.Task(), b.Progress()))
			continue
		}
		remedy := b.Remedy + "; the work then continues by itself"
		if b.Remedy == "" {
			remedy = "Covey keeps trying; if this lasts, see the control leader's log"
		}
		alerts = append(alerts, wire.Alert{Severity: wire.Warning, Text: fmt.Sprintf("%s is stuck %s: %s", table, b.Task(), b.Error), Remedy: remedy})
	}
	alerts = alerts[:min(len(alerts), maxBackfills)]
	notes = notes[:min(len(notes), maxBackfills)]
	if more := len(all) - len(alerts) - len(notes); more > 0 {
		notes = append(notes, fmt.Sprintf("%d more tables are updating their indexes or expiry", more))
	}
	return alerts, notes
}

func backfillMeasures() (left, failing *prometheus.Desc) {
	labels := []string{"app", "table"}
	left = prometheus.NewDesc("covey_table_backfill_items_left",
		"Items that a table's new index or changed expiry has yet to reach. Only the control leader reports it, until the work is done.", labels, nil)
	failing = prometheus.NewDesc("covey_table_backfill_failing", "1 if the last step of that work has failed.", labels, nil)
	return left, failing
}

func (in *Inspector) collectBackfills(to chan<- prometheus.Metric) {
	left, failing := backfillMeasures()
	for _, b := range in.ownBackfills(struct{}{}) {
		failed := 0.0
		if b.Error != "" {
			failed = 1
		}
		to <- prometheus.MustNewConstMetric(left, prometheus.GaugeValue, float64(b.Items-min(b.Done, b.Items)), b.App, b.Table)
		to <- prometheus.MustNewConstMetric(failing, prometheus.GaugeValue, failed, b.App, b.Table)
	}
}
