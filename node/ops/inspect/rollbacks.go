package inspect

import (
	"fmt"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
)

// suspectFor is how long after an alias has moved its failures are put down to the move.
const suspectFor = time.Hour

// rollbacks chooses the remedies for failing code. The status prints them, and the console offers them as buttons.
type rollbacks struct {
	view *state.View
	now  time.Time
	// failing has the versions whose code fails now.
	failing []state.VersionKey
	// past returns the last day, with one row per version. Only a rollback needs it.
	past func() *wire.History
}

// advise returns what to do about a failing version, as the end of a sentence, and the rollback that this names.
// Both are empty unless the version has just got its calls, or shares them with another.
func (rb rollbacks) advise(key state.VersionKey) (string, wire.Rollback) {
	f := rb.view.Function(key.App, key.Function)
	a := failingAlias(f, key.Number)
	if a == nil || a.Other == 0 && rb.now.Sub(a.Updated) >= suspectFor {
		return "", wire.Rollback{}
	}
	if guilty, broken := rb.releaseThatBroke(key); len(broken) > 1 {
		if to := rb.releaseBefore(guilty, broken); to != 0 {
			return fmt.Sprintf("release %d changed %d functions that now fail, so consider `covey rollback --app %s --to %d`", state.ReleaseNumber(guilty), len(broken), f.App, to),
				wire.Rollback{Release: to, Revision: state.ReleaseNumber(rb.view.CurrentRelease(f.App))}
		}
	}
	why, flag := "it went live within the last hour", ""
	if a.Name != state.Live {
		why = fmt.Sprintf("it is not live, but the alias %s has it", a.Name)
		flag = " --alias " + string(a.Name)
	} else if a.Other == key.Number {
		why = "it is a canary"
	} else if a.Other != 0 {
		why = "it shares its calls with a canary"
	}
	candidates := earlierVersions(f, a, key.Number)
	for i, n := range candidates {
		if rb.fails(state.VersionKey{App: f.App, Function: f.Name, Number: n}) {
			continue
		}
		if i > 0 {
			why += fmt.Sprintf(", and version %d has failed too", candidates[0])
		}
		return fmt.Sprintf("%s, so consider `covey rollback %s%s --to %d`", why, f.Key(), flag, n),
			wire.Rollback{Alias: string(a.Name), Version: uint64(n), Canary: a.Name == state.Live && n == a.Version, Revision: a.Revision}
	}
	if len(candidates) > 0 {
		return "the versions before it have failed too, so deploy a fix", wire.Rollback{}
	}
	return "", wire.Rollback{}
}

// failingAlias returns an alias that sends calls to a version, preferably live, or nil.
func failingAlias(f *state.Function, n state.VersionNumber) (found *state.Alias) {
	for _, a := range f.Aliases {
		if (a.Version == n || a.Other == n) && (found == nil || a.Name == state.Live) {
			found = a
		}
	}
	return found
}

// earlierVersions returns those that could take over an alias's calls from a failing one, the best first: the other half
// of its split, those that it had before, and the live one.
func earlierVersions(f *state.Function, a *state.Alias, failing state.VersionNumber) []state.VersionNumber {
	all := []state.VersionNumber{a.Version, a.Other}
	for _, n := range slices.Backward(a.History) {
		all = append(all, state.VersionNumber(n))
	}
	all = append(all, f.Alias(state.Live).Version)
	return slices.DeleteFunc(all, func(n state.VersionNumber) bool { return n == failing || f.Version(n) == nil })
}

// fails reports whether a version fails now, or is known to have failed.
func (rb rollbacks) fails(key state.VersionKey) bool {
	return slices.Contains(rb.failing, key) || rb.past().Ran(string(key.App), string(key.Function), uint64(key.Number)).Broken()
}

// releaseThatBroke returns the app's last release that has moved any calls, and the failing versions that it has made live.
// It returns none of them unless key is one.
func (rb rollbacks) releaseThatBroke(key state.VersionKey) (guilty *clusterpb.Release, broken []state.VersionKey) {
	releases := rb.view.Releases(key.App)
	for len(releases) > 1 && slices.EqualFunc(releases[0].GetVersions(), releases[1].GetVersions(), state.SameTraffic) {
		releases = releases[1:]
	}
	if len(releases) < 2 {
		return nil, nil
	}
	for _, other := range rb.failing {
		if other.App == key.App && serves(releases[0], other) && !serves(releases[1], other) {
			broken = append(broken, other)
		}
	}
	if !slices.Contains(broken, key) {
		return nil, nil
	}
	return releases[0], broken
}

func serves(r *clusterpb.Release, key state.VersionKey) bool {
	live := state.LiveIn(r, string(key.Function))
	return live.GetVersion() == uint64(key.Number) || live.GetOther() == uint64(key.Number)
}

// releaseBefore returns the newest release before guilty that has an earlier version of a broken function, and would bring back
// no version that is known to fail. It returns 0 if there is none.
func (rb rollbacks) releaseBefore(guilty *clusterpb.Release, broken []state.VersionKey) uint64 {
	app := broken[0].App
	returnsFailure := func(v *clusterpb.LiveVersion) bool {
		return slices.ContainsFunc([]uint64{v.GetVersion(), v.GetOther()}, func(n uint64) bool {
			key := state.VersionKey{App: app, Function: state.FunctionName(v.GetFunction()), Number: state.VersionNumber(n)}
			return n != 0 && !serves(guilty, key) && rb.fails(key)
		})
	}
	for _, r := range rb.view.Releases(app) {
		earlier := state.ReleaseNumber(r) < state.ReleaseNumber(guilty) && !r.GetIncomplete()
		replaces := func(key state.VersionKey) bool {
			return state.LiveIn(r, string(key.Function)) != nil && !serves(r, key)
		}
		if earlier && slices.ContainsFunc(broken, replaces) && !slices.ContainsFunc(r.GetVersions(), returnsFailure) {
			return state.ReleaseNumber(r)
		}
	}
	return 0
}
