package appconfig

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

// Describe returns all that a version has set, for people to read. The command line and the console both show it.
func Describe(s *wire.FunctionSpec) []setting.Row {
	rows := Function(new(clusterpb.VersionConfig)).Rows(s)
	add := func(label, value string) { rows = append(rows, setting.Row{Label: label, Value: value}) }
	if s.Concurrency == 0 && runtimeinfo.Of(s.Runtime).Sharing == runtimeinfo.InstanceDecides {
		add("concurrency", fmt.Sprintf("1 (%d for a Workers module)", state.SharedConcurrency))
	} else if s.Concurrency == 0 {
		add("concurrency", fmt.Sprint(state.SharedConcurrency))
	}
	for _, p := range s.Provisioned {
		add("provisioned", windowText(p))
	}
	if s.Permissions != nil {
		add("permissions", cmp.Or(strings.Join(*s.Permissions, "; "), "none"))
	}
	addList := func(label string, names []string) {
		if len(names) > 0 {
			add(label, strings.Join(names, ", "))
		}
	}
	addList("temporary databases", s.TemporaryDatabases)
	addList("published files", s.Publish)
	addList("data", s.Data)
	addList("handlers with a key", s.KeyedHandlers)
	addList("handlers without a key", s.KeylessHandlers)
	for _, artifact := range s.Artifacts {
		machine := "(any platform)"
		if artifact.OS+artifact.Arch != "" {
			machine = artifact.OS + "/" + artifact.Arch
		}
		if artifact.Image == nil {
			add("code "+machine, fmt.Sprintf("%s (%s)", artifact.Digest, setting.Rounded(artifact.Size)))
			if parts := artifact.Parts; len(parts) > 0 {
				var size uint64
				for _, part := range parts {
					size += part.Size
				}
				add("  parts", fmt.Sprintf("%d more (%s)", len(parts), setting.Rounded(size)))
			}
			continue
		}
		add("image "+machine, artifact.Image.Reference)
		for i, layer := range artifact.Image.Layers {
			add(fmt.Sprintf("  layer %d", i+1), fmt.Sprintf("%s (%s)", layer.Digest, setting.Rounded(layer.Size)))
		}
	}
	return rows
}

// windowText formats a provisioned concurrency window.
func windowText(p wire.Provision) string {
	text := strconv.FormatUint(uint64(p.Count), 10)
	if p.From != "" {
		text += ", " + p.From + " to " + p.To
	}
	for _, more := range []string{p.Days, p.Zone} {
		if more != "" {
			text += ", " + more
		}
	}
	return text
}
