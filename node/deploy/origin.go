package deploy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/feature"
	"github.com/covey-dev/covey/node/client/wire"
)

// origin records a deploy's project and profile. If it replaces a deploy with another origin, it adds a step that the user must confirm.
func (p *planner) origin(spec *wire.AppSpec) {
	replaced := p.replacedOrigins(spec)
	last := cmp.Or(replaced...).GetProject()
	own := &clusterpb.Origin{Project: completeProject(clip(spec.Project), last), Profile: clip(spec.Profile)}
	p.RecordsFolder = spec.Only != "" && p.Before.RefuseFeatures(feature.Used(&clusterpb.Origin{Folder: "/"})) == nil
	if p.RecordsFolder && len(spec.Folder) <= maxChangeBytes { // a part of it would name another folder
		own.Folder = spec.Folder
	}
	p.Commit.Release.Origins = map[string]*clusterpb.Origin{spec.Only: own}
	if len(p.Steps) == 0 {
		return
	}
	texts := func(o, other *clusterpb.Origin) map[string]string {
		return map[string]string{"project": completeProject(o.GetProject(), other.GetProject()), "profile": cmp.Or(o.GetProfile(), "(none)")}
	}
	step := wire.PlanStep{Action: "changed", Kind: "app", Name: p.App}
	for _, old := range replaced {
		step.Changes = diff(texts(old, own), texts(own, old))
		if len(step.Changes) > 0 {
			step.Overwrites = fmt.Sprintf("what another %s has deployed to app %s", step.Changes[0].Setting, p.App)
			p.step(step, "")
			return
		}
	}
	sameProject := spec.Project == last && strings.Index(last, ":") > 0
	if !sameProject && p.replacesAll(spec) {
		step.Overwrites = "all functions of app " + p.App + ", which another project may have deployed"
		p.step(step, "")
	}
}

// replacedOrigins returns the origins of the deploys that spec replaces, beginning with that of its own scope.
func (p *planner) replacedOrigins(spec *wire.AppSpec) []*clusterpb.Origin {
	origins := p.last.GetOrigins()
	all := []*clusterpb.Origin{originIn(p.last, spec.Only)}
	for _, name := range slices.Sorted(maps.Keys(origins)) {
		_, listed := spec.Functions[name]
		inAppFile := spec.Only == "" && slices.Contains(p.last.GetDeclared(), name)
		if listed || inAppFile {
			all = append(all, origins[name])
		}
	}
	return slices.DeleteFunc(all, func(o *clusterpb.Origin) bool { return o == nil })
}

// originIn returns where a release's function comes from, or with "" its app's file. It may be nil.
func originIn(r *clusterpb.Release, function string) *clusterpb.Origin {
	own := r.GetOrigins()[function]
	if own == nil && slices.Contains(r.GetDeclared(), function) {
		return r.GetOrigins()[""]
	}
	return own
}

// completeProject takes the unknown parts of a project, which is REPOSITORY[:FOLDER], from another.
func completeProject(project, other string) string {
	repository, folder, _ := strings.Cut(project, ":")
	otherRepository, otherFolder, _ := strings.Cut(other, ":")
	return strings.TrimSuffix(cmp.Or(repository, otherRepository)+":"+cmp.Or(folder, otherFolder), ":")
}

// replacesAll reports whether an app's file keeps neither the name nor the code of any function of the last
// file. Outside Git, that is the only sign of a copied covey.yaml that still names the original's app.
func (p *planner) replacesAll(spec *wire.AppSpec) bool {
	if spec.Only != "" {
		return false
	}
	code := map[string]bool{}
	for _, staged := range p.Staged {
		code[codeOf(staged.GetConfig())] = true
	}
	for name, number := range p.Versions {
		code[codeOf(p.Version(name, number).Config)] = true
	}
	removes := false
	for _, name := range p.last.GetDeclared() {
		live := p.Version(name, p.live(name).GetVersion())
		if live == nil {
			continue
		}
		if _, listed := spec.Functions[name]; listed || code[codeOf(live.Config)] {
			return false
		}
		removes = true
	}
	return removes
}
