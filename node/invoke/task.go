package invoke

import (
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/capacity"
)

// A version's tasks share its instances. Those that are jobs share a second pool, whose instances run one call at a time.

// PoolOf returns the key of the instances that run a version or its task.
func PoolOf(ver *state.Version) executor.Key {
	key := KeyOf(ver.Key)
	key.Jobs = ver.IsJob() && !ver.Config.GetJob()
	return key
}

// Pools returns a version, and one of its tasks if that needs a second pool.
func Pools(ver *state.Version) []*state.Version {
	for _, task := range ver.Tasks {
		if PoolOf(task).Jobs {
			return []*state.Version{ver, task}
		}
	}
	return []*state.Version{ver}
}

// forTasks adapts the spec of a version with tasks to one of its pools.
func forTasks(spec *executor.Spec, ver *state.Version, pool executor.Key) {
	for _, task := range ver.Tasks {
		if PoolOf(task) == pool {
			spec.Timeout = max(spec.Timeout, task.Timeout())
		}
	}
	if !pool.Jobs {
		return
	}
	spec.Key = pool
	spec.Job = true
	spec.Concurrency = 1
	spec.Shareable = false
	spec.Preload = false
	spec.Preloadable = false
	spec.Min = 0
	spec.Warm = 0
	spec.Estimate = capacity.Estimate{}
}
