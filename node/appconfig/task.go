package appconfig

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

// Task declares the settings of a task, bound to t.
func Task(t *clusterpb.Task) setting.List {
	return setting.List{
		{Name: "timeout", Value: (*setting.Millis)(&t.TimeoutMs), Max: maxJobTimeout, Help: "maximum run time of a call; by default the function's, or 1h for a job"},
		{Name: "attempts", Value: &t.Attempts, Min: 1, Max: 1000, Help: "number of attempts before a call is dead-lettered; by default as for a trigger"},
		{Name: "minBackoff", Value: (*setting.Millis)(&t.MinBackoffMs), Max: setting.Day, Help: "minimum delay before a retry"},
		{Name: "maxBackoff", Value: (*setting.Millis)(&t.MaxBackoffMs), Max: setting.Day, Help: "maximum delay before a retry"},
		{Name: "maxAge", Value: (*setting.Millis)(&t.MaxAgeMs), Max: 365 * setting.Day, Help: "how long a call is retried after it was accepted"},
		{Name: "rate", Value: &t.Rate, Max: 1_000_000, Help: "maximum calls per second, in place of the function's rate"},
		{Name: "maxConcurrency", Value: &t.MaxConcurrency, Min: 1, Max: 1_000_000, Help: "maximum number of its submitted calls in progress across the cluster, and of each trigger's events"},
		{Name: "perGroup.maxConcurrency", Value: &t.GroupMaxConcurrency, Min: 1, Max: 1_000_000, Help: "maximum number of calls in progress for each group"},
		{Name: "perGroup.rate", Value: &t.GroupRate, Max: 1_000_000, Help: "maximum calls per second for each group"},
		{
			Name: "priority", Value: &t.Priority, Choices: []string{wire.PriorityHigh, wire.PriorityNormal, wire.PriorityLow},
			Help: "priority of the calls that state none, which also decides between the function's tasks",
		},
		{Name: "job", Value: &t.Job, Help: "run each call in an instance of its own, for up to 24 hours"},
		{Name: "schedule", Value: &t.Schedule, Help: "when to run the task without arguments, as for a schedule trigger; none takes away the schedule in its code"},
		{Name: "zone", Value: &t.Zone, Help: "time zone of the schedule, such as Europe/Berlin"},
	}
}

// ParseTasks reads what an instance has declared; see frame.Task. The result is sorted by name.
func ParseTasks(declared []byte) (tasks []*clusterpb.Task, _ error) {
	if len(declared) == 0 {
		return nil, nil
	}
	var items []json.RawMessage
	if err := json.Unmarshal(declared, &items); err != nil {
		return nil, fmt.Errorf("read its tasks: %w", err)
	}
	for i, item := range items {
		t := new(clusterpb.Task)
		if err := protojson.Unmarshal(item, t); err != nil {
			return nil, fmt.Errorf("read task %d, which may come from an SDK that is newer than the cluster: %w", i+1, err)
		}
		tasks = append(tasks, t)
	}
	slices.SortFunc(tasks, func(a, b *clusterpb.Task) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return tasks, nil
}

// CheckTasks reports the mistakes in the settings of a configuration's tasks, once those have been declared.
func CheckTasks(cfg *clusterpb.VersionConfig) error {
	var errs errdefs.Problems
	var names []string
	for _, t := range state.TasksOf(cfg) {
		names = append(names, t.GetName())
		for _, s := range Task(t) {
			err := s.Check()
			errs.Check(err == nil, "task %.80s: %s: %w", t.GetName(), s.Name, err)
		}
		isJob := cfg.GetJob() || t.GetJob()
		errs.Check(isJob || t.GetTimeoutMs() <= maxTimeout, "task %.80s: its timeout is %v, but a call may take at most %v; to run for longer, make it a job",
			t.GetName(), setting.Millis(t.GetTimeoutMs()), setting.Millis(maxTimeout))
		errs.Check(t.GetMaxBackoffMs() == 0 || t.GetMinBackoffMs() <= t.GetMaxBackoffMs(), "task %.80s: minBackoff is longer than maxBackoff", t.GetName())
	}
	for _, t := range cfg.GetTaskOverrides() {
		if !slices.Contains(names, t.GetName()) {
			errs.Check(false, "covey.yaml has settings for task %q, but the code declares no such task%s", t.GetName(), setting.Suggest(t.GetName(), names))
		}
	}
	return errs.Err()
}

// readTasks copies a specification's settings for tasks to cfg.
func readTasks(spec *wire.FunctionSpec, cfg *clusterpb.VersionConfig) (err error) {
	read := func(name string, settings wire.TaskSettings) *clusterpb.Task {
		t := &clusterpb.Task{Name: name}
		if invalid := Task(t).Read(setting.StructOf(&settings)); invalid != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", cmp.Or(name, "task_defaults"), invalid))
		}
		return t
	}
	if spec.TaskDefaults != (wire.TaskSettings{}) {
		cfg.TaskDefaults = read("", spec.TaskDefaults)
	}
	for _, name := range slices.Sorted(maps.Keys(spec.Tasks)) {
		cfg.TaskOverrides = append(cfg.TaskOverrides, read(name, spec.Tasks[name]))
	}
	return err
}

// TaskSettings converts a task's settings to their API form. t may be nil.
func TaskSettings(t *clusterpb.Task) (settings wire.TaskSettings) {
	Task(cmp.Or(t, new(clusterpb.Task))).CopyTo(&settings)
	return settings
}

// TaskViews converts tasks to their API form. It returns nil if there are none.
func TaskViews(tasks []*clusterpb.Task) (byName map[string]wire.TaskSettings) {
	for _, t := range tasks {
		if byName == nil {
			byName = map[string]wire.TaskSettings{}
		}
		byName[t.GetName()] = TaskSettings(t)
	}
	return byName
}

// DescribeTasks returns a row for each task, with its name and all that it has set.
func DescribeTasks(tasks map[string]wire.TaskSettings) (rows []setting.Row) {
	for _, name := range slices.Sorted(maps.Keys(tasks)) {
		var set []string
		for _, row := range Task(new(clusterpb.Task)).Rows(new(tasks[name])) {
			set = append(set, fmt.Sprint(row.Label, " ", row.Value))
		}
		rows = append(rows, setting.Row{Label: name, Value: cmp.Or(strings.Join(set, ", "), "default settings")})
	}
	return rows
}
