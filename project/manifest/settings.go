package manifest

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/appconfig"
	"github.com/covey-dev/covey/node/client/wire"
)

// Settings returns the settings of a function, bound to m. They are the top-level keys
// of covey.yaml and, unless marked NoFlag, flags of `covey deploy` and `covey run`. Package
// appconfig declares those that the cluster stores.
func (m *Manifest) Settings() setting.List {
	stored := appconfig.Function(new(clusterpb.VersionConfig)).Bind(&m.FunctionSpec)
	// The API also takes other runtimes, and then says that no node has them.
	runtime := &stored[slices.IndexFunc(stored, func(s setting.Setting) bool { return s.Name == "runtime" })]
	runtime.Validate = checkRuntime
	runtime.Help += " (" + strings.Join(RuntimeChoices(), ", ") + ", or a language with its version, such as python3.13)"
	runtime.Keywords = setting.Schema{"anyOf": []setting.Schema{{"enum": RuntimeChoices()}, {"pattern": language.Syntax}}}
	const hostName = `^([a-z0-9][a-z0-9-]*\.)+[a-z][a-z0-9-]*$`
	publicLine := setting.Schema{"type": "string", "pattern": "/.*" + arrow + "."}
	return slices.Concat(setting.List{
		{
			Name: "name", Value: &m.Name, NoFlag: true, Validate: checkName, Help: "name of the function",
			Keywords: setting.Schema{"maxLength": 63, "pattern": "^[A-Za-z0-9]([A-Za-z0-9_-]*[A-Za-z0-9])?$"},
		},
		{
			Name: "app", Value: &m.App, NoFlag: true, Validate: checkApp, Help: "app that the function belongs to",
			Keywords: setting.Schema{"maxLength": 63, "pattern": "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$"},
		},
		{
			Name: "domains", Value: &m.Domains, Validate: state.CheckDomainName,
			Keywords: setting.Schema{"pattern": hostName, "items": setting.Schema{"type": "string", "pattern": hostName}},
			Help:     "host names to serve routes on, instead of under /app/APP; for a function without a route, the deploy proposes one",
		},
		{
			Name: "public", Value: &m.Public, NoFlag: true, Validate: checkPublicLine,
			Keywords: setting.Schema{"oneOf": []setting.Schema{publicLine, {"type": "array", "items": publicLine}, {"type": "null"}}},
			Help:     "proposed routes that anyone may call, each as [METHOD ][HOST]/PATH -> TARGET; the others need a token",
		},

		{Name: "image", Value: &m.Image, Help: "container image to run: a reference in a registry, a docker save archive, an OCI layout, or a Dockerfile to build"},
		{Name: "build", Value: &m.Build, NoFlag: true, Max: 64 << 10, Help: "shell command to run in the directory before it is packaged"},
		{
			Name: "code", Value: &m.Code, NoFlag: true, Validate: checkPath, Help: "file or subdirectory to deploy instead of the whole directory",
			Keywords: setting.Schema{"not": setting.Schema{"pattern": `^/|(^|/)\.\.(/|$)`}},
		},
		{Name: "noInstall", Value: &m.NoInstall, Help: "package the directory as it is, without installing from requirements.txt, pyproject.toml or package.json"},
		{Name: "layers", Value: &m.Layers, Help: "Lambda layers, as zips or directories, to merge at /opt; later ones override earlier ones"},
		{Name: "workers", Value: &m.Workers, NoFlag: true, Help: "Wrangler files of further Workers that this Worker binds, to run in the same instances"},
		{Name: "waive", Value: &m.Waive, Help: "what the deploy accepts instead of refusing it, by the names in its error, such as publish:schema.sql or volume:/cache"},
		{Name: "include", Value: &m.Include, NoFlag: true, Help: "files to package, as .gitignore patterns (default all)"},
		{Name: "exclude", Value: &m.Exclude, NoFlag: true, Help: "files to leave out, in addition to those in .coveyignore"},
	}, stored, setting.List{m.permissions(), m.provisioned()})
}

// aliasSetting is the one trigger key that exists only in covey.yaml.
func aliasSetting(alias *string) setting.Setting {
	return setting.Setting{Name: "alias", Value: alias, Default: "live", Help: "alias or version to call"}
}

// targetSetting is the key of an app's triggers that those of a function lack.
func targetSetting(target *string) setting.Setting {
	return setting.Setting{Name: "to", Value: target, Help: "what gets the events: a function's name, queue/NAME, topic/NAME, bus/NAME, stream/NAME or connection/NAME"}
}

// settings returns the top-level keys of an app's file that are plain values.
func (a *App) settings() setting.List {
	own := new(Manifest).Settings()
	name, _ := own.Find("app")
	domains, _ := own.Find("domains")
	name.Value = &a.Name
	name.Help = "name of the app"
	domains.Value = &a.domains
	domains.Help = "default host names for routes, used if neither the route nor its function sets domains"
	public, _ := own.Find("public")
	public.Value = &a.Public
	return setting.List{name, domains, public, {
		Name: "secrets", Value: &a.Secrets, Validate: state.CheckSecretName, Help: "secrets that must exist, besides those that functions and connections name",
	}, {
		Name: "migration", Value: &a.Migration, Help: "job that must succeed before each release, and before the other new versions start",
	}}
}

// connectionSettings returns the keys of a connection. The certificates are paths until the parser has read them.
func connectionSettings(c *wire.ConnectionSpec) setting.List {
	return setting.List{
		{Name: "url", Value: &c.URL, Help: "kafka, nats or postgres URL; without it, the connection must already exist"},
		{Name: "passwordSecret", Value: &c.PasswordSecret, Help: "secret that holds the password, or a NATS token or credentials file"},
		{Name: "serverCA", Value: &c.CA, Help: "PEM file with the server's CA, in place of the nodes' own"},
		{Name: "clientCert", Value: &c.Certificate, Help: "PEM file with a client certificate"},
		{Name: "keySecret", Value: &c.KeySecret, Help: "secret that holds the certificate's key"},
	}
}

// durableSettings returns the keys below durable. Flags and the API spell them with that prefix.
func (m *Manifest) durableSettings() (nested setting.List) {
	for _, s := range m.Settings() {
		if key, ok := strings.CutPrefix(s.Name, "durable"); ok && key != "" {
			s.Name = strings.ToLower(key)
			s.NoFile = false
			nested = append(nested, s)
		}
	}
	return nested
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

func checkRuntime(name string) error {
	if strings.ContainsAny(name, "0123456789") {
		return language.Check(name)
	}
	if !slices.Contains(RuntimeChoices(), name) {
		return fmt.Errorf("unknown value %q%s", name, setting.Suggest(name, RuntimeChoices()))
	}
	return nil
}
