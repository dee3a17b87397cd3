package history

import (
	"strings"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
)

// A task's calls count twice: for their version, and under a key whose function is FUNCTION/TASK. A query
// sees the second only if it names the task, so that no total has a call twice.

// withTask returns the key of a version's task, or the version's own if task is empty.
func withTask(key state.VersionKey, task state.FunctionName) state.VersionKey {
	if task != "" {
		key.Function += "/" + task
	}
	return key
}

// cutTask is the inverse of withTask.
func cutTask(key state.VersionKey) (_ state.VersionKey, task state.FunctionName) {
	function, rest, _ := strings.Cut(string(key.Function), "/")
	key.Function = state.FunctionName(function)
	return key, state.FunctionName(rest)
}

// shownAs returns the key under which a query sees a point, and whether it sees it.
func shownAs(q wire.HistoryQuery, stored state.VersionKey) (key state.VersionKey, shown bool) {
	key, task := cutTask(stored)
	if task == "" {
		return key, selects(q, key.FunctionKey())
	}
	named := q.Function != "" && task != key.Function // the function's name stands for all of its tasks
	key.Function = task
	return key, named && selects(q, key.FunctionKey())
}
