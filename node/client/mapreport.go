package client

import (
	"context"
	"fmt"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// A run reports its counts after reportInterval if they have changed, and otherwise after reportHeartbeat.
const reportInterval, reportHeartbeat, reportTimeout = time.Second, 30 * time.Second, 5 * time.Second

// MapGroup returns the group of a run's calls.
func MapGroup(run string) string { return "map:" + run }

// mapReporter is the state of what a run tells the cluster about itself.
type mapReporter struct {
	lastFailure string
	failures    failureList
	sent        wire.MapReport
	sentAt      time.Time
	sending     bool
}

func (r *mapRun) currentReport(status string) wire.MapReport {
	report := wire.MapReport{
		Function: r.Call.Function, Status: status, Succeeded: r.progress.Succeeded, Failed: r.progress.Failed, LastFailure: r.reporter.lastFailure,
		Failures: r.reporter.failures.snapshot(),
	}
	if r.Total != nil {
		report.Total = r.Total()
	}
	if report.Total == 0 && status == wire.MapFinished {
		report.Total = r.read
	}
	return report
}

// announce sends the run's first report.
func (r *mapRun) announce(ctx context.Context) error {
	r.reporter.sent = r.currentReport(wire.MapRunning)
	r.reporter.sentAt = time.Now()
	err := r.persist(ctx, func() error { return r.client.ReportMap(ctx, r.Call.App, MapGroup(r.Run), r.reporter.sent) })
	if err != nil && !refusedWith(err, wire.CodeLimit) { // a resumed run may be about to free the quota
		return fmt.Errorf("announce the run: %w", err)
	}
	return nil
}

// noteFailure keeps an input's error for the next report.
func (r *mapRun) noteFailure(item *mapItem) {
	name := item.Name
	if r.Label != nil {
		name = r.Label(item.Name, item.Number)
	} else if name == "" {
		name = fmt.Sprint("input ", item.Number)
	}
	r.reporter.lastFailure = fmt.Sprintf("%.100s: %.150s", name, errorLine(item.Err))
	r.reporter.failures.add(name, item.Call, item.Err)
}

// reportIfDue starts to send a report. The run does not depend on it, and the next one replaces it.
func (r *mapRun) reportIfDue(ctx context.Context) {
	p := &r.reporter
	report, age := r.currentReport(wire.MapRunning), time.Since(p.sentAt)
	due := age >= reportHeartbeat || age >= reportInterval && report != p.sent
	if p.sending || !due {
		return
	}
	p.sending = true
	r.spawn(func() func() error {
		err := r.sendReport(ctx, report)
		return func() error {
			p.sending = false
			p.sentAt = time.Now()
			if err == nil {
				p.sent = report
			}
			return nil
		}
	})
}

// sendReport outlasts ctx, because a report that is cut off could overwrite the last one.
func (r *mapRun) sendReport(ctx context.Context, report wire.MapReport) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), reportTimeout)
	defer cancel()
	return r.client.ReportMap(ctx, r.Call.App, MapGroup(r.Run), report)
}

// reportEnd sends the last report. complete means that every input has an outcome.
func (r *mapRun) reportEnd(ctx context.Context, complete bool) {
	status := wire.MapStopped
	if complete {
		status = wire.MapFinished
	}
	_ = r.sendReport(ctx, r.currentReport(status)) // the time of the one before shows that the run has gone
}
