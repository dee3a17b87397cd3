package retire

import (
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/state"
)

// situation is what decides the next steps of a node's deletion.
type situation struct {
	// leaving is the member's flag. responds means that it has answered this node, and alive that gossip sees it.
	leaving, responds, alive bool
	// force and begun are the arguments of [Retirer.Delete].
	force, begun bool
	// ephemeral means that the node has no data to lose.
	ephemeral bool
}

// step is a part of a deletion. It fails, or reports progress, or lets the next step run.
type step string

const (
	refuseResumed step = "refuse"
	awaitResponse step = "await a response"
	checkLoss     step = "check for data loss"
	markLeaving   step = "mark as leaving"
	awaitEmpty    step = "await calls and blobs"
)

// plan returns the steps that stand between a node and its removal.
func plan(s situation) []step {
	mayReturn := s.alive && !s.force
	switch {
	case s.begun && !s.leaving:
		return []step{refuseResumed}
	case s.responds && s.leaving:
		return []step{awaitEmpty}
	case s.responds:
		return []step{markLeaving}
	case mayReturn:
		return []step{awaitResponse}
	case s.ephemeral && s.leaving:
		return nil
	case s.ephemeral:
		return []step{markLeaving}
	case s.leaving:
		return []step{checkLoss}
	default:
		return []step{checkLoss, markLeaving}
	}
}

// describeMove says how many blobs still depend on a node, and what holds them up.
func describeMove(view *state.View, census blob.Census, node state.NodeID) string {
	progress := fmt.Sprintf("moving blobs: %d left", census.Stranded[string(node)])
	switch {
	case census.Failure != "":
		progress += "; on " + view.NodeNames([]string{census.Failing})[0] + ": " + census.Failure
	case len(census.Full) > 0:
		progress += "; free some disk space on " + strings.Join(view.NodeNames(census.Full), " and ") + ", or join another node"
	}
	return progress
}

// dependents describes what only a node can do.
func dependents(view *state.View, m *state.Member) (warnings []string) {
	if schedule := view.Backups().GetSchedule(); schedule.GetNode() == string(m.ID) {
		warnings = append(warnings, fmt.Sprintf("it writes the scheduled backups, to %s; copy any that are on its disk, and run `covey backup schedule set DESTINATION` again", schedule.GetDestination()))
	}
	members := view.Members()
	for _, f := range view.Functions("") {
		only := func(v *state.Version) bool {
			return f.Aliased(v.Key.Number) && m.Eligible(v.Config) &&
				!slices.ContainsFunc(members, func(other *state.Member) bool { return other != m && !other.Leaving && other.Eligible(v.Config) })
		}
		if len(members) > 1 && len(warnings) < namesShown && slices.ContainsFunc(f.Versions, only) {
			warnings = append(warnings, fmt.Sprintf("no other node can run %s/%s; join one with the same runtimes and labels", f.App, f.Name))
		}
	}
	return warnings
}
