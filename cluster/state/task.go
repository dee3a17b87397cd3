package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/runtimeinfo"
)

// A task is a named entry of a version. Tasks and functions share their app's names, so Resolve takes either.
// For a task it returns a copy of the version that has the task's settings.

// MaxTasks bounds the tasks of one version.
const MaxTasks = 1000

// taskIndex maps the names of an app's tasks to their functions. It is shared and must not be modified.
type taskIndex map[FunctionName]FunctionName

// HasTasks reports whether a configuration is known to serve tasks, which may not have been listed yet.
func HasTasks(cfg *clusterpb.VersionConfig) bool {
	return len(cfg.GetDeclaredTasks()) > 0 || runtimeinfo.ServesTasks(cfg.GetHandler())
}

// TasksOf returns a configuration's tasks, each with the settings that apply to it.
func TasksOf(cfg *clusterpb.VersionConfig) (tasks []*clusterpb.Task) {
	for _, declared := range cfg.GetDeclaredTasks() {
		t := new(clusterpb.Task)
		proto.Merge(t, cfg.GetTaskDefaults())
		proto.Merge(t, declared)
		proto.Merge(t, findSorted(cfg.GetTaskOverrides(), declared.GetName(), (*clusterpb.Task).GetName))
		tasks = append(tasks, t)
	}
	return tasks
}

// addTasks completes a new version.
func (v *Version) addTasks() {
	whole := *v
	for _, t := range TasksOf(v.Config) {
		task := whole
		task.Task = t
		v.Tasks = append(v.Tasks, &task)
	}
}

// Name returns the name under which the version was resolved: its task's, or else its function's.
func (v *Version) Name() FunctionName { return cmp.Or(FunctionName(v.Task.GetName()), v.Key.Function) }

// Entries returns what can be called: the version's tasks, or else the version itself.
func (v *Version) Entries() []*Version {
	if len(v.Tasks) > 0 {
		return v.Tasks
	}
	return []*Version{v}
}

// Entry returns the one of Entries that has a name, or nil. v may be nil.
func (v *Version) Entry(name FunctionName) *Version {
	if v == nil {
		return nil
	} else if len(v.Tasks) == 0 && v.Name() == name {
		return v
	}
	return findSorted(v.Tasks, string(name), func(t *Version) string { return t.Task.GetName() })
}

// CheckCallable returns an error if the version has tasks, and was resolved by its function's name.
func (v *Version) CheckCallable() error {
	if len(v.Tasks) == 0 {
		return nil
	}
	return fmt.Errorf("%w, such as %s", ErrHasTasks, v.Tasks[0].Name())
}

// IsJob reports whether each call gets an instance of its own.
func (v *Version) IsJob() bool { return v.Config.GetJob() || v.Task.GetJob() }

// Timeout returns the invocation timeout.
func (v *Version) Timeout() time.Duration {
	return time.Duration(cmp.Or(v.Task.GetTimeoutMs(), v.Config.GetTimeoutMs())) * time.Millisecond
}

// TimeoutIsDefault reports whether the owner has set no timeout.
func (v *Version) TimeoutIsDefault() bool {
	return v.Config.GetTimeoutIsDefault() && v.Task.GetTimeoutMs() == 0
}

// Owner returns the function that has a name, or that has a task with that name in an aliased version. It returns
// nil if there is none, and does not allocate.
func (v *View) Owner(app AppName, name FunctionName) *Function {
	if f := v.Function(app, name); f != nil {
		return f
	}
	if owner, ok := v.tasksOf(app)[name]; ok {
		return v.Function(app, owner)
	}
	return nil
}

// RateOf returns the rate limit of a version's calls, or nil, and the name of the task or function that has set it.
// As for a function, a task's live version decides.
func (v *View) RateOf(ver *Version) (*clusterpb.Rate, FunctionKey) {
	f := v.Function(ver.Key.App, ver.Key.Function)
	if f == nil {
		return nil, FunctionKey{}
	}
	if rate := cmp.Or(f.live().Entry(ver.Name()), ver).Task.GetRate(); rate > 0 {
		return &clusterpb.Rate{PerSecond: rate}, FunctionKey{App: f.App, Name: ver.Name()}
	}
	return f.Rate(), f.Key()
}

func (v *View) tasksOf(app AppName) taskIndex {
	var buf [keyBuffer]byte
	index, _ := v.tasks.Get(append(buf[:0], app...))
	return index
}

// LiveEntries returns the entries of the live versions, sorted by name. Of two with one name, it has the primary version's.
func (f *Function) LiveEntries() []*Version { return f.entries(f.Alias(Live)) }

func (f *Function) entries(a *Alias) (all []*Version) {
	if a == nil {
		return nil
	}
	all = slices.Clone(f.Version(a.Version).Entries())
	if a.Other != 0 {
		all = append(all, f.Version(a.Other).Entries()...)
		slices.SortStableFunc(all, func(a, b *Version) int { return cmp.Compare(a.Name(), b.Name()) })
	}
	return slices.CompactFunc(all, func(a, b *Version) bool { return a.Name() == b.Name() })
}

func (f *Function) hasTasks() bool {
	return f != nil && slices.ContainsFunc(f.Versions, func(v *Version) bool { return len(v.Tasks) > 0 })
}

// indexTasks lists an app's tasks anew. A live version's claim to a name goes before that of another alias.
func (tx txn) indexTasks(app AppName) {
	index, live := taskIndex{}, taskIndex{}
	for _, f := range tx.Functions(app) {
		for _, a := range f.Aliases {
			into := index
			if a.Name == Live {
				into = live
			}
			for _, entry := range f.entries(a) {
				if entry.Task != nil {
					into[entry.Name()] = f.Name
				}
			}
		}
	}
	maps.Copy(index, live)
	tx.tasks = tx.tasks.Delete([]byte(app))
	if len(index) > 0 {
		tx.tasks = tx.tasks.Insert([]byte(app), index)
	}
}

// checkTaskNames refuses a change that gives one name two meanings, or takes its task from a trigger that is not paused.
// Within a command, a name may belong to two functions for a moment, so this follows the whole command.
func (tx txn) checkTaskNames(before *View, app AppName) *clusterpb.Refusal {
	if tx.SameFunctions(before) || len(tx.tasksOf(app))+len(before.tasksOf(app)) == 0 {
		return nil
	}
	for _, f := range tx.Functions(app) {
		for _, entry := range f.LiveEntries() {
			if owner := tx.Owner(app, entry.Name()); owner != f {
				return refuse(clusterpb.RefusalCode_REFUSAL_CODE_EXISTS,
					"function %s has a task %s, but that name belongs to function %s; rename one, or remove it there in the same deploy", f.Name, entry.Name(), owner.Name)
			}
		}
	}
	for _, t := range tx.Triggers(app) {
		name := FunctionName(t.GetFunction())
		if lost := before.Owner(app, name) != nil && tx.Owner(app, name) == nil; lost && !t.GetPaused() {
			return inUse("task "+FunctionKey{App: app, Name: name}.String(), []string{"trigger/" + t.GetName()}, "change, pause or delete it first")
		}
	}
	return nil
}

// taskTriggers returns the triggers of a function's tasks.
func (v *View) taskTriggers(f *Function) []*clusterpb.Trigger {
	if !f.hasTasks() {
		return nil
	}
	return slices.DeleteFunc(v.Triggers(f.App), func(t *clusterpb.Trigger) bool {
		name := FunctionName(t.GetFunction())
		return name == f.Name || v.Owner(f.App, name) != f
	})
}

// longestTimeout returns the longest timeout of a configuration and its tasks.
func longestTimeout(cfg *clusterpb.VersionConfig) uint64 {
	longest := cfg.GetTimeoutMs()
	for _, t := range TasksOf(cfg) {
		longest = max(longest, t.GetTimeoutMs())
	}
	return longest
}

// tasks validates the names of a version's tasks. Package node/appconfig declares their settings.
func (p *problems) tasks(cfg *clusterpb.VersionConfig) {
	p.check(!HasTasks(cfg) || !cfg.GetDurable(), "a function with tasks cannot be durable; let a task submit a durable function")
	for _, tasks := range [][]*clusterpb.Task{cfg.GetDeclaredTasks(), cfg.GetTaskOverrides()} {
		if len(tasks) > MaxTasks {
			p.check(false, "the function has %d tasks, and at most %d are allowed; move some to another function", len(tasks), MaxTasks)
			continue
		}
		for i, t := range tasks {
			err := CheckFunctionName(FunctionName(t.GetName()))
			p.check(err == nil, "a task is named like a function: %v", err)
			p.check(i == 0 || tasks[i-1].GetName() < t.GetName(), "two tasks have the name %q", clip(t.GetName()))
		}
	}
}
