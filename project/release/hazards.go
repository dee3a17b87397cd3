package release

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/filekind"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/appconfig"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/builder"
	"github.com/covey-dev/covey/project/manifest"
)

// hazardsOf returns those that the builder cannot see in a function's files.
func hazardsOf(code *packaged, spec *wire.FunctionSpec) (all []manifest.Hazard) {
	if code.image != nil {
		for _, volume := range code.image.Volumes {
			all = append(all, manifest.Hazard{Name: "volume:" + volume, OfPath: true, Reason: fmt.Sprintf("the image declares VOLUME %.200q, but Covey has no volumes: "+
				"each instance would have its own files there, and lose them when it stops; keep data in tables, buckets or PostgreSQL", volume)})
		}
	}
	late := appconfig.LateVariables(spec.Runtime, spec.Env)
	for _, name := range slices.Sorted(maps.Keys(late)) {
		all = append(all, manifest.Hazard{Name: "env:" + name, Reason: late[name]})
	}
	return all
}

// temporaryDatabases returns the patterns of the database files that some waivers declare temporary.
func temporaryDatabases(waivers []string) (patterns []string) {
	for _, waiver := range waivers {
		if pattern, ok := strings.CutPrefix(waiver, builder.DatabaseWaiver); ok {
			patterns = append(patterns, pattern)
		}
	}
	return patterns
}

// publicFolders returns, by function, the folders of its package that public routes will serve after the release.
func (r *Release) publicFolders(ctx context.Context) (map[string][]string, error) {
	routes := maps.Clone(r.Spec.Triggers)
	if keepsOthers := r.KeepLive || !r.File.Whole && !r.Prune; keepsOthers {
		live, err := r.Client.Triggers(ctx, r.App, "")
		if err != nil && !errors.Is(err, client.ErrNotFound) {
			return nil, fmt.Errorf("list the routes of %s: %w", r.App, err)
		}
		for _, t := range live {
			if _, replaced := routes[t.Name]; !replaced {
				routes[t.Name] = t.TriggerSpec
			}
		}
	}
	folders := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(routes)) {
		t := routes[name]
		function, _, _ := strings.Cut(t.Function, ":")
		if PublishesFolder(t) && !slices.Contains(folders[function], t.StaticDir) {
			folders[function] = append(folders[function], t.StaticDir)
		}
	}
	return folders, nil
}

// PublishesFolder reports whether a route serves a folder of a function's package to anyone.
func PublishesFolder(t wire.TriggerSpec) bool { return t.StaticDir != "" && t.Auth == "public" }

// CheckFolder applies a deploy's check of public files to a folder of a version that has been deployed. It downloads the code.
// Nodes withhold private files in any case, but they do not refuse the route, and do not look for access rules.
func CheckFolder(ctx context.Context, c *client.Client, v *wire.Version, folder string) error {
	hasFiles := len(v.Spec.Artifacts) > 0 && v.Spec.Artifacts[0].Image == nil && runtimeinfo.Of(v.Spec.Runtime).Code != runtimeinfo.Binary
	if !hasFiles {
		return nil
	}
	dir, err := os.MkdirTemp("", "covey-check-")
	if err != nil {
		return err
	}
	defer filetree.Remove(dir)
	f, err := os.Create(filepath.Join(dir, "code.zip"))
	if err != nil {
		return err
	}
	if err := errors.Join(c.Download(ctx, v, v.Spec.Artifacts[0].Arch, f), f.Close()); err != nil {
		return fmt.Errorf("download the code to check its files: %w", err)
	}
	hazards, err := builder.PackagedHazards(ctx, f.Name(), folder)
	hazards = slices.DeleteFunc(hazards, func(h manifest.Hazard) bool {
		name, isFile := strings.CutPrefix(h.Name, builder.PublishWaiver)
		return isFile && filekind.Listed(v.Spec.Publish, name)
	})
	if err != nil || len(hazards) == 0 {
		return err
	}
	return project.Inputf("%s; to waive that, declare the route in the function's %s, and deploy it", hazards[0].Reason, manifest.FileName)
}
