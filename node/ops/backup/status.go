package backup

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// minRetry and maxRetry bound the backoff after a failed backup. It never exceeds the interval.
	minRetry, maxRetry = 10 * time.Second, time.Hour
	// minGrace is the least time by which a backup may be late. Otherwise it is half of the interval.
	minGrace = time.Minute
	// clockSlack is how far in the future a start may lie before it is put down to a wrong clock.
	clockSlack = time.Minute

	createAgain = "run `covey backup schedule set DESTINATION` again"
)

// own returns the cluster's row, or nil. Of a restored row it returns only the schedule, paused:
// the old cluster may still be running, and the files are that cluster's.
func own(view *state.View) *clusterpb.Backups {
	row := view.Backups()
	if row.GetClusterId() == string(view.ClusterID()) {
		return row
	} else if row.GetSchedule() == nil {
		return nil
	}
	paused := proto.CloneOf(row.GetSchedule())
	paused.Paused = true
	return &clusterpb.Backups{Schedule: paused}
}

// active reports whether there is a schedule that should run.
func active(row *clusterpb.Backups) bool {
	return row.GetSchedule() != nil && !row.GetSchedule().GetPaused()
}

func every(row *clusterpb.Backups) time.Duration {
	return time.Duration(row.GetSchedule().GetEveryMs()) * time.Millisecond
}

func running(row *clusterpb.Backups) bool {
	return row.GetAttempt() != nil && !row.GetAttempt().GetFinished()
}

func good(f *clusterpb.BackupFile) bool { return f.GetFinished() && f.GetSkipped() == 0 }

// losesSecrets reports whether scheduled backups cannot restore the cluster's sealed values, although their owner has not chosen that.
func losesSecrets(view *state.View) bool {
	s := own(view).GetSchedule()
	return s != nil && len(s.GetRecipients()) == 0 && !s.GetWithoutSecrets() && len(view.DescribeSealed()) > 0
}

// next returns when the next backup starts.
func next(row *clusterpb.Backups, now time.Time) time.Time {
	last := time.UnixMilli(row.GetAttempt().GetStartedUnixMs())
	wait := every(row)
	if n := row.GetFailures(); n > 0 {
		wait = min(wait, minRetry<<min(n-1, 10), maxRetry)
	}
	if last.Add(wait).Before(now) || last.Sub(now) > clockSlack {
		return now
	}
	return last.Add(wait)
}

// overdue reports whether the schedule has been without a good backup for too long, and since when.
func overdue(view *state.View, now time.Time) (since time.Time, late bool) {
	row := own(view)
	ms := row.GetSchedule().GetSinceUnixMs()
	for _, f := range row.GetFiles() {
		if good(f) {
			ms = f.GetStartedUnixMs()
		}
	}
	if losesSecrets(view) {
		ms = max(row.GetSchedule().GetSinceUnixMs(), row.GetLastGood().GetStartedUnixMs())
	}
	since = time.UnixMilli(ms)
	return since, active(row) && now.Sub(since) > every(row)+max(every(row)/2, minGrace)
}

// failures describes why the schedule does not produce complete backups.
func failures(view *state.View) (all []wire.Alert) {
	add := func(remedy, format string, args ...any) {
		all = append(all, wire.Alert{Severity: wire.Warning, Text: fmt.Sprintf(format, args...), Remedy: remedy})
	}
	row := own(view)
	schedule := row.GetSchedule()
	switch {
	case schedule == nil:
		return nil
	case schedule.GetPaused():
		add(createAgain+", or `covey backup schedule delete`", "scheduled backups to %s are paused, because this cluster was restored from a backup", schedule.GetDestination())
	case schedule.GetNode() != "" && view.Member(state.NodeID(schedule.GetNode())) == nil:
		add(createAgain+" with another --node", "scheduled backups to %s have stopped, because the node that wrote them was deleted", schedule.GetDestination())
	case row.GetFailure() != "":
		add(row.GetRemedy(), "%s", row.GetFailure())
	}
	if losesSecrets(view) {
		add(createAgain+" with --recipient, or accept that with --without-secrets",
			"scheduled backups are not good: they have no sealing key, so a restore would lose all secrets, variables and access keys")
	}
	for _, f := range slices.Backward(row.GetFiles()) {
		if f.GetSkipped() > 0 {
			add("start the nodes that are down; `covey backup verify` lists what is missing",
				"the latest scheduled backup, %s, skipped %d unreadable blobs", locate(schedule.GetDestination(), f.GetName()), f.GetSkipped())
		}
		if f.GetFinished() {
			break
		}
	}
	return all
}

// Problems describes what is wrong with the scheduled backups. Having no schedule is no problem.
func Problems(view *state.View, now time.Time) []wire.Alert {
	all := failures(view)
	row := own(view)
	if since, late := overdue(view, now); late {
		remedy := "see `covey backup schedule show`"
		if writer := state.NodeID(row.GetSchedule().GetNode()); view.Member(writer) != nil {
			remedy = "check that " + nodeName(view, string(writer)) + " is up, and " + remedy
		}
		all = append(all, wire.Alert{
			Severity: wire.Critical, Remedy: remedy,
			Text: fmt.Sprintf("the scheduled backup is overdue: there has been no good one since %s", since.UTC().Format(time.RFC3339)),
		})
	}
	return all
}

// LastGood returns the newest good backup, or nil.
func LastGood(view *state.View, now time.Time) *wire.BackupFile {
	if f := own(view).GetLastGood(); f != nil {
		return fileOf(view, f, f.GetName(), now)
	}
	return nil
}

// Describe returns the schedule and its results.
func (s *Scheduler) Describe(view *state.View) wire.Backups {
	row := own(view)
	now := s.cluster.Clock().Now()
	out := wire.Backups{Files: []wire.BackupFile{}, Problems: Problems(view, now)}
	schedule := row.GetSchedule()
	if schedule == nil {
		return out
	}
	out.LosesSecrets = losesSecrets(view)
	out.Schedule = &wire.BackupSchedule{
		Destination: schedule.GetDestination(), Node: nodeName(view, schedule.GetNode()), EveryMS: schedule.GetEveryMs(),
		Keep: int(schedule.GetKeep()), Recipients: schedule.GetRecipients(), WithoutSecrets: schedule.GetWithoutSecrets(),
	}
	for _, f := range row.GetFiles() {
		if f.GetFinished() {
			out.Files = append(out.Files, *fileOf(view, f, locate(schedule.GetDestination(), f.GetName()), now))
		}
	}
	if running(row) {
		out.Running = fileOf(view, row.GetAttempt(), locate(schedule.GetDestination(), row.GetAttempt().GetName()), now)
	} else if active(row) {
		out.Next = next(row, now).UTC()
	}
	return out
}

func fileOf(view *state.View, f *clusterpb.BackupFile, location string, now time.Time) *wire.BackupFile {
	started := time.UnixMilli(f.GetStartedUnixMs()).UTC()
	return &wire.BackupFile{
		Location: location, Node: nodeName(view, f.GetNode()), Started: started, AgeMS: max(now.Sub(started), 0).Truncate(time.Second).Milliseconds(),
		Bytes: f.GetBytes(), Skipped: int(f.GetSkipped()),
	}
}

func nodeName(view *state.View, id string) string {
	if m := view.Member(state.NodeID(id)); m != nil {
		return cmp.Or(m.Name, id)
	}
	return id
}

// Metrics returns a collector whose figures are the same on all nodes.
func (s *Scheduler) Metrics() prometheus.Collector {
	return prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		gauge := func(name, help string, value float64) {
			out <- prometheus.MustNewConstMetric(prometheus.NewDesc("covey_backup_"+name, help, nil, nil), prometheus.GaugeValue, value)
		}
		flag := func(name, help string, set bool) {
			if set {
				gauge(name, help, 1)
			} else {
				gauge(name, help, 0)
			}
		}
		view := s.cluster.View()
		now := s.cluster.Clock().Now()
		_, late := overdue(view, now)
		flag("scheduled", "1 if the cluster has a backup schedule.", view.Backups().GetSchedule() != nil)
		flag("failing", "1 if the latest scheduled backup failed, skipped data or left secrets out, or if the schedule cannot run.", len(failures(view)) > 0)
		flag("overdue", "1 if the schedule has produced no good backup for one and a half intervals.", late)
		if last := LastGood(view, now); last != nil {
			gauge("age_seconds", "Age of the newest good backup, scheduled or not.", float64(last.AgeMS)/1000)
		}
	})
}
