package manifest

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/netpolicy"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

// Settings declares the settings of a function, bound to m. They are the top-level keys
// of covey.yaml and, unless marked NoFlag, flags of `covey deploy` and `covey run`. The
// cluster applies the defaults and the upper bounds.
func (m *Manifest) Settings() setting.List {
	millis := func(d time.Duration) string { return setting.Millis(d.Milliseconds()).String() }
	const hostName = `^([a-z0-9][a-z0-9-]*\.)+[a-z][a-z0-9-]*$`
	return setting.List{
		{
			Name: "name", Value: &m.Name, NoFlag: true, Validate: checkName, Help: "name of the function",
			Keywords: setting.Schema{"maxLength": 63, "pattern": "^[A-Za-z0-9]([A-Za-z0-9_-]*[A-Za-z0-9])?$"},
		},
		{
			Name: "app", Value: &m.App, NoFlag: true, Validate: checkApp, Help: "app that the function belongs to",
			Keywords: setting.Schema{"maxLength": 63, "pattern": "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$"},
		},
		{Name: "description", Value: &m.Description, Help: "free-form description"},
		{Name: "labels", Value: &m.Labels, Help: "labels for your own use"},
		{
			Name: "domains", Value: &m.Domains, Validate: state.CheckDomainName,
			Keywords: setting.Schema{"pattern": hostName, "items": setting.Schema{"type": "string", "pattern": hostName}},
			Help:     "host names to serve routes on, instead of under /app/APP; a function deployed without a route gets a public one",
		},

		{Name: "runtime", Value: &m.Runtime, Choices: Runtimes(), Help: "runtime of the function"},
		{Name: "handler", Value: &m.Handler, Help: "entry point: module.function for python and lambda, file.export for nodejs"},
		{Name: "command", Value: &m.Handler, Help: "command line to run for http, exec and plugin; another name for handler"},
		{Name: "image", Value: &m.Image, Help: "container image to run: a reference in a registry, a docker save archive or an OCI layout"},
		{Name: "build", Value: &m.Build, NoFlag: true, Max: 64 << 10, Help: "shell command to run in the directory before it is packaged"},
		{
			Name: "code", Value: &m.Code, NoFlag: true, Validate: checkPath, Help: "file or subdirectory to deploy instead of the whole directory",
			Keywords: setting.Schema{"not": setting.Schema{"pattern": `^/|(^|/)\.\.(/|$)`}},
		},
		{Name: "noInstall", Value: &m.NoInstall, Help: "package the directory as it is, without installing from requirements.txt, pyproject.toml or package.json"},
		{Name: "layers", Value: &m.Layers, Help: "Lambda layers, as zips or directories, to merge at /opt; later ones override earlier ones"},
		{Name: "include", Value: &m.Include, NoFlag: true, Help: "files to package, as .gitignore patterns (default all)"},
		{Name: "exclude", Value: &m.Exclude, NoFlag: true, Help: "files to leave out, in addition to those in .coveyignore"},
		{
			Name: "env", Value: &m.Env, Validate: checkVariable, Help: "environment variables",
			Keywords: setting.Schema{"propertyNames": setting.Schema{"pattern": variable.String()}},
		},
		{Name: "secrets", Value: &m.Secrets, Help: "secrets of the app to set as variables, each as NAME or VARIABLE=NAME"},
		{Name: "secretFiles", Value: &m.SecretFiles, Help: "secrets to provide as files in memory; the path is in NAME_FILE, or in VARIABLE for VARIABLE=NAME"},
		{
			Name: "network", Value: &m.Network, Validate: netpolicy.CheckEntry,
			Keywords: setting.Schema{"pattern": networkEntry, "items": setting.Schema{"pattern": networkEntry}},
			Help:     "what the function may connect to: internet, none, or names, wildcards, addresses and CIDR ranges, each with an optional port (default internet, unless an admin set another)",
		},
		m.permissions(),

		{Name: "memory", Value: (*setting.Bytes)(&m.MemoryBytes), Min: state.MinMemory, Default: setting.Bytes(state.DefaultMemory).String(), Help: "memory limit of each instance"},
		{Name: "timeout", Value: (*setting.Millis)(&m.TimeoutMS), Max: uint64(state.MaxJobTimeout.Milliseconds()), Help: "maximum run time of a call: up to 15m (default 30s), or for a job up to 24h (default 1h)"},
		{Name: "job", Value: &m.Job, Help: "run every call in the background, in an instance of its own, for up to 24 hours"},
		{Name: "startTimeout", Value: (*setting.Millis)(&m.StartTimeoutMS), Help: "maximum time for an instance to start (default 10s, or 30s for http and lambda)"},
		{Name: "idleTTL", Value: (*setting.Millis)(&m.IdleTTLMS), Default: millis(state.DefaultIdleTTL), Help: "how long an idle instance is kept"},
		{Name: "idempotent", Value: &m.Idempotent, Help: "allow a call to be retried when its outcome is unknown"},

		{Name: "concurrency", Value: &m.Concurrency, Min: 1, Help: "number of calls that one instance handles at a time; by default up to 64 for Go and gRPC plugins, 80 for http, otherwise 1"},
		{Name: "min", Value: &m.Min, Help: "number of instances to keep warm across the cluster"},
		{Name: "max", Value: &m.Max, Help: "maximum number of instances across the cluster (default limited by memory)"},
		{Name: "maxQueued", Value: &m.MaxQueued, Default: strconv.Itoa(state.DefaultQueue), Help: "maximum number of calls waiting for an instance; 0 disables waiting"},
		{Name: "reserved", Value: &m.Reserved, Help: "maximum number of concurrent calls across the cluster (default unlimited)"},
		m.provisioned(),
		{Name: "rate", Value: &m.RateLimit.PerSecond, Min: 1, Help: "maximum calls per second that each node accepts"},
		{Name: "burst", Value: &m.RateLimit.Burst, Min: 1, Help: "number of calls that the rate limit admits at once"},

		{Name: "minSandbox", Value: m.sandboxLevel(), Default: "none", Choices: []string{"none", "hidden", "isolated", "limited"}, Help: "minimum sandbox level of a node that runs the function"},
		{
			Name: "nodeSelector", Value: &m.NodeSelector, Help: "labels that a node must have to run the function",
			Keywords: setting.Schema{
				"maxProperties":        state.MaxNodeLabels,
				"propertyNames":        setting.Schema{"pattern": "^[A-Za-z0-9_./-]{1,63}$"},
				"additionalProperties": setting.Schema{"type": []string{"string", "number", "boolean"}, "pattern": "^[A-Za-z0-9_./-]{0,63}$"},
			},
		},
		{Name: "affinity", Value: &m.Affinity, Help: "send calls with the same key to the same node"},
	}
}

// aliasSetting is the one trigger key that exists only in covey.yaml.
func aliasSetting(alias *string) setting.Setting {
	return setting.Setting{Name: "alias", Value: alias, Default: "live", Help: "alias or version to call"}
}

func windowSettings(w *wire.Provision) setting.List {
	return setting.List{
		{Name: "count", Value: &w.Count, Min: 1, Help: "number of instances across the cluster; if windows overlap, the largest applies"},
		{Name: "from", Value: &w.From, Help: "start time, such as 08:00 (default all day)", Keywords: setting.Schema{"pattern": "^([01][0-9]|2[0-3]):[0-5][0-9]$"}},
		{Name: "to", Value: &w.To, Help: "end time, on the next day if it is before the start", Keywords: setting.Schema{"pattern": "^(([01][0-9]|2[0-3]):[0-5][0-9]|24:00)$"}},
		{Name: "days", Value: &w.Days, Help: "days on which the window starts, such as mon-fri or sat+sun (default every day)"},
		{Name: "zone", Value: &w.Zone, Default: "UTC", Help: "time zone, such as Europe/Berlin"},
	}
}

// provisioned declares the command-line form of a window. parser.provisioned reads the
// YAML form.
func (m *Manifest) provisioned() setting.Setting {
	add := func(text string) error {
		var w wire.Provision
		for part := range strings.SplitSeq("count="+text, ",") {
			name, value, _ := strings.Cut(part, "=")
			s, ok := windowSettings(&w).Find(name)
			if !ok {
				return fmt.Errorf("%q must start with from=, to=, days= or zone=; join several days with '+'", part)
			}
			if err := s.Set(value); err != nil {
				return fmt.Errorf("%s %w", name, err)
			}
		}
		m.Provisioned = append(m.Provisioned, w)
		return w.Check()
	}
	return setting.Setting{
		Name: "provisioned", Value: setting.Text{Get: func() string { return "" }, Set: add}, NoFile: true,
		Help: "instances to keep warm on a schedule: COUNT[,from=08:00,to=18:00,days=mon-fri,zone=UTC] (repeatable)",
	}
}

// permissions declares the command-line form of the list. parser.permissions reads the YAML form.
func (m *Manifest) permissions() setting.Setting {
	return setting.Setting{
		Name: "permissions", Value: setting.Text{Get: func() string { return "" }, Set: m.addPermission}, NoFile: true,
		Help: "what the function may do, such as 'table/carts: get,put', or none (repeatable; default all of its app)",
	}
}

// addPermission adds a rule. "none" only makes sure that there is a list.
func (m *Manifest) addPermission(text string) error {
	m.Permissions = cmp.Or(m.Permissions, &[]string{})
	if text == "none" {
		return nil
	}
	rule, err := permission.Parse(text)
	*m.Permissions = append(*m.Permissions, rule.String())
	return err
}

func (m *Manifest) sandboxLevel() setting.Text {
	return setting.Text{
		Get: func() string { return sandbox.Level(m.MinSandbox).String() },
		Set: func(text string) error {
			level, err := sandbox.ParseLevel(text)
			m.MinSandbox = uint32(level)
			return err
		},
	}
}

func (m *Manifest) checkNodeSelector() error {
	if n := len(m.NodeSelector); n > state.MaxNodeLabels {
		return fmt.Errorf("the node selector has %d labels; the limit is %d", n, state.MaxNodeLabels)
	}
	for _, name := range slices.Sorted(maps.Keys(m.NodeSelector)) {
		if err := state.CheckNodeLabel(name, m.NodeSelector[name]); err != nil {
			return fmt.Errorf("node selector: %w", err)
		}
	}
	return nil
}

func checkName(s string) error { return state.CheckFunctionName(state.FunctionName(s)) }

func checkApp(s string) error { return state.CheckAppName(state.AppName(s)) }

func checkPath(s string) error {
	if path.IsAbs(s) || slices.Contains(strings.Split(s, "/"), "..") {
		return fmt.Errorf("%q is outside the function's directory", s)
	}
	return nil
}

// networkEntry approximates netpolicy.CheckEntry for editors: a name, or an IPv4 or IPv6
// range, and a port.
const networkEntry = `^((\*\.)?([\w-]+\.)*[0-9]*[A-Za-z_-][\w-]*\.?|([0-9]+\.){3}[0-9/]+|\[?[0-9A-Fa-f]*:[0-9A-Fa-f:./]+\]?)(:[0-9]+)?$`

// variable matches portable environment variable names.
var variable = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

func checkVariable(name string) error {
	if !variable.MatchString(name) {
		return fmt.Errorf("%q is not a valid variable name: use letters, digits and '_'", name)
	}
	return nil
}
