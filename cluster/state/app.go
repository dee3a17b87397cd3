package state

import (
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/feature"
)

// AllApps returns the apps that have functions, limits or any resource, sorted by name.
func (v *View) AllApps() []*App {
	apps := map[AppName]*App{}
	for _, r := range v.allResources {
		name := AppName(r.GetApp())
		since := createdOf(r)
		if r, ok := r.(interface{ GetUpdatedUnixMs() int64 }); ok && since == 0 {
			since = r.GetUpdatedUnixMs()
		}
		if a := apps[name]; a == nil || since != 0 && (a.Created.IsZero() || since < millis(a.Created)) {
			apps[name] = &App{Name: name, Created: fromMillis(since)}
		}
	}
	delete(apps, "") // the cluster's own resources
	for a := range all(v.apps, "") {
		apps[a.Name] = a
	}
	return slices.SortedFunc(maps.Values(apps), func(a, b *App) int { return strings.Compare(string(a.Name), string(b.Name)) })
}

// AppDeletions returns the commands that delete an app, in order. Tokens go first, so that their
// holders can neither interfere nor reach a later app of the same name. The state refuses a
// command whose object has changed since v, so a late one cannot reach such an app either.
func (v *View) AppDeletions(app AppName) (commands []*clusterpb.Command) {
	for k := range all(v.tokens, "") {
		if k.App == app {
			commands = append(commands, &clusterpb.Command{Op: &clusterpb.Command_RevokeToken{RevokeToken: &clusterpb.RevokeToken{Id: string(k.ID)}}})
		}
	}
	for f := range all(v.functions, string(app)+"/") {
		op := &clusterpb.DeleteFunction{App: string(app), Name: string(f.Name), WithTriggers: true, LastVersion: uint64(f.LastVersion)}
		if v.RefuseFeatures(feature.Used(op)) != nil { // an upgrade must not block deletions
			op.LastVersion = 0
		}
		commands = append(commands, &clusterpb.Command{Op: &clusterpb.Command_DeleteFunction{DeleteFunction: op}})
	}
	// A release has no revision. It needs no command if it goes with the last function or trigger; see recordHistory.
	releasesFollow := len(v.StoredFunctions(app))+len(v.Triggers(app)) > 0
	for t, r := range v.allResources {
		if _, isRelease := r.(*clusterpb.Release); isRelease && releasesFollow {
			continue
		}
		if t.belongsTo(r, app) {
			cmd := DeleteStored(r)
			cmd.GetDelete().MissingOk = true
			commands = append(commands, cmd)
		}
	}
	if a := v.App(app); a != nil {
		op := &clusterpb.PutLimits{App: string(app), ExpectedRevision: a.Revision()}
		commands = append(commands, &clusterpb.Command{Op: &clusterpb.Command_PutLimits{PutLimits: op}})
	}
	return commands
}

// identity returns a copy of r with only its short texts, which include its key. A deletion
// thus writes no sealed value or large document to the log.
func identity(r Resource) Resource {
	const short = 1024
	m := r.ProtoReflect().New()
	r.ProtoReflect().Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		if text, ok := value.Interface().(string); ok && len(text) <= short {
			m.Set(field, value)
		}
		return true
	})
	return m.Interface().(Resource)
}
