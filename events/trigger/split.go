package trigger

import (
	"cmp"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
)

// CheckSplit refuses an alias whose two versions need different encodings of t's events. A trigger encodes an
// event before a version is chosen, so one of them would misread it.
func CheckSplit(view *state.View, t *clusterpb.Trigger, alias *state.Alias) error {
	applies := state.AliasName(cmp.Or(t.GetQualifier(), string(state.Live))) == alias.Name
	encodes := t.GetAsync() == nil && t.GetRoute().GetFiles() == nil
	if !applies || !encodes || alias.Other == 0 {
		return nil
	}
	first, second := encodingFor(view, t, alias.Version), encodingFor(view, t, alias.Other)
	if first == second {
		return nil
	}
	return errdefs.New(errdefs.ErrConflict, fmt.Sprintf("version %d expects the events of trigger %s as %s, and version %d as %s, but a split sends both the same; "+
		"move all of %s at once, or set a format that both can read", alias.Version, t.GetName(), first, alias.Other, second, alias.Name))
}

// encodingFor describes how t would encode its events for one version.
func encodingFor(view *state.View, t *clusterpb.Trigger, version state.VersionNumber) string {
	pinned := proto.CloneOf(t)
	pinned.Qualifier = fmt.Sprint(uint64(version))
	format := Format(view, pinned)
	isFirestore := format == "google" && state.SourceKind(t.GetSource().GetKind()) == state.TableSource
	if isFirestore && signatureOf(configOf(view, pinned)) == "event" {
		return "google's first generation"
	}
	return format
}

// checkSplits is CheckSplit for a trigger that is written while its alias is split.
func checkSplits(view *state.View, t *clusterpb.Trigger) error {
	f := view.Function(state.AppName(t.GetApp()), state.FunctionName(t.GetFunction()))
	if f == nil {
		return nil
	}
	for _, alias := range f.Aliases {
		if err := CheckSplit(view, t, alias); err != nil {
			return fmt.Errorf("format: %w", err)
		}
	}
	return nil
}
