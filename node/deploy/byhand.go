package deploy

import (
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/client/wire"
)

// A version's ByHand says which of its settings did not come from covey.yaml. It has the name of each setting that an
// update has changed, and flagPrefix with the name of each that a deploy took from a flag. flagPrefix alone means that the deploy
// has recorded its flags, even if it had none. A new field for these would keep every cluster that deploys from being downgraded.
const flagPrefix = "--"

const (
	// maxUpdated is how many updated settings a version remembers.
	maxUpdated = 100
	// maxFlagBytes bounds the names of a deploy's flags. It exceeds the limits of variables and labels together.
	maxFlagBytes = 256 << 10
)

// RecordFlags notes in a new version which of its settings came from flags.
func RecordFlags(cfg *clusterpb.VersionConfig, settings []string) error {
	cfg.ByHand = []string{flagPrefix}
	for _, name := range slices.Sorted(slices.Values(settings)) {
		cfg.ByHand = append(cfg.ByHand, flagPrefix+name)
	}
	cfg.ByHand = slices.Compact(cfg.ByHand)
	if len(strings.Join(cfg.ByHand, "")) > maxFlagBytes {
		return errdefs.New(errdefs.ErrInvalid, "flags names more settings than a function can have")
	}
	return nil
}

// RecordUpdate notes in a new version that an update has made it from another. If the list gets too long, it drops the oldest settings.
func RecordUpdate(cfg, before *clusterpb.VersionConfig, changes []wire.Change) {
	names := updated(before)
	for _, c := range changes {
		if !slices.Contains(names, c.Setting) {
			names = append(names, c.Setting)
		}
	}
	flags := slices.DeleteFunc(slices.Clone(before.GetByHand()), func(entry string) bool { return !isFlag(entry) })
	cfg.ByHand = append(flags, names[max(len(names)-maxUpdated, 0):]...)
}

func isFlag(entry string) bool { return strings.HasPrefix(entry, flagPrefix) }

// updated returns the settings that updates have changed since a version's deploy.
func updated(cfg *clusterpb.VersionConfig) []string {
	return slices.DeleteFunc(slices.Clone(cfg.GetByHand()), isFlag)
}

// flagsOf returns the settings that a version's deploy took from flags, and whether it has recorded them.
func flagsOf(cfg *clusterpb.VersionConfig) (names []string, recorded bool) {
	names = []string{}
	for _, entry := range cfg.GetByHand() {
		if isFlag(entry) && entry != flagPrefix {
			names = append(names, strings.TrimPrefix(entry, flagPrefix))
		}
	}
	return names, slices.Contains(cfg.GetByHand(), flagPrefix)
}

// flagChanges lists the settings that have moved between the flags and the project's files since a version's deploy.
// A version never changes, so it takes a new one to record that.
func flagChanges(cfg *clusterpb.VersionConfig, flags []string) []wire.Change {
	earlier, recorded := flagsOf(cfg)
	from, to := map[string]string{}, map[string]string{}
	for _, name := range slices.Concat(earlier, flags) {
		from[name], to[name] = "files", "files"
		if !recorded {
			from[name] = "unknown"
		}
	}
	for _, name := range earlier {
		from[name] = "flag"
	}
	for _, name := range flags {
		to[name] = "flag"
	}
	changes := diff(from, to)
	for i, c := range changes {
		changes[i].Setting = "origin of " + c.Setting
	}
	return changes
}

// reportFlags tells the client which settings of a function's live version came from flags. Only the client knows
// whether it gives them again, so it is the one to ask.
func (p *planner) reportFlags(function string) {
	v := p.Version(function, p.live(function).GetVersion())
	if v == nil {
		return
	}
	names, recorded := flagsOf(v.Config)
	if !recorded {
		return
	}
	if p.Flags == nil {
		p.Flags = map[string][]string{}
	}
	p.Flags[function] = names
}

// flagsFeature is known to exactly those builds that take [wire.DeployRequest.Flags].
const flagsFeature = "covey.cluster.v1.VersionConfig.temporary_databases"

// recordsFlags reports whether every node takes that field.
func recordsFlags(view *state.View) bool { return view.RefuseFeatures([]string{flagsFeature}) == nil }
