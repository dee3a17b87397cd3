package manifest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/internal/netpolicy"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

// FileName is the manifest's name in a function's directory.
const FileName = "covey.yaml"

// Runtimes returns the names of the runtimes that run code, in display order.
func Runtimes() []string {
	return runtimeinfo.Names(func(t runtimeinfo.Traits) bool { return t.Code != runtimeinfo.Site })
}

// RuntimeChoices returns the values of the setting runtime that have no version.
func RuntimeChoices() []string {
	return runtimeinfo.Names(func(runtimeinfo.Traits) bool { return true })
}

// Manifest is the content of a covey.yaml. A zero field selects the default. Settings
// documents each field.
type Manifest struct {
	Name, App string
	// FunctionSpec lacks the artifacts.
	wire.FunctionSpec

	// Image is a reference in a registry, or a path relative to the manifest's directory.
	Image string

	Build, Code      string
	Include, Exclude []string
	// Layers are paths, relative to the manifest's directory.
	Layers    []string
	NoInstall bool
	// Workers are paths too.
	Workers, Waive []string

	// Domains take effect through [App.Spec], and Public through [App.Public].
	Domains []string
	Public  []string

	// Triggers are keyed by name, and Sources by KIND/NAME. Triggers include their defaults.
	// A trigger's Function is empty or ":QUALIFIER", because the name can come from the
	// command line. That of a task's trigger is complete.
	Triggers map[string]wire.TriggerSpec
	Sources  map[string]Source
}

// Source holds the settings that a file gives a source. Several functions can share the
// source, so its other settings must keep their values.
type Source struct {
	Spec wire.SourceSpec
	// Given names the settings in the file, including those that it sets to zero or false.
	Given []string
}

// routeDomains applies m.Domains to the routes that have none of their own, and reports whether any route calls the function.
func (m *Manifest) routeDomains() (called bool) {
	for name, t := range m.Triggers {
		if t.Route != "" && len(t.Domains) == 0 {
			t.Domains = m.Domains
			m.Triggers[name] = t
		}
		calls := t.Route != "" && t.StaticDir == "" && t.StaticBucket == ""
		called = called || calls || t.Route == route.Default
	}
	return called
}

// DefaultRoute returns the name of the route that a function gets without declaring it.
func DefaultRoute(function string) string { return fmt.Sprintf("%.55s.default", function) }

// DefaultEnv adds a variable that m lacks. It copies the map, which a copy of m may share.
func (m *Manifest) DefaultEnv(name, value string) {
	if !m.HasEnv(name) {
		env := map[string]string{name: value}
		maps.Copy(env, m.Env)
		m.Env = env
	}
}

// HasEnv reports whether env or secrets sets a variable.
func (m *Manifest) HasEnv(name string) bool {
	_, set := m.Env[name]
	return set || slices.ContainsFunc(m.Secrets, func(secret string) bool { return strings.HasPrefix(secret+"=", name+"=") })
}

// Override replaces settings with the values in flags. Maps are merged by name.
func (m *Manifest) Override(flags setting.Input) error {
	if flags.Has(m.provisioned()) {
		m.Provisioned = nil
	}
	if flags.Has(m.permissions()) {
		m.Permissions = nil
	}
	settings := m.Settings()
	for _, s := range settings {
		m.Durable = m.Durable || strings.HasPrefix(s.Name, "durable") && flags.Has(s) // unless --set durable=false follows
		if list, ok := s.Value.(*[]string); ok && flags.Has(s) {
			*list = nil
		}
	}
	if err := settings.Read(flags); err != nil {
		return err
	}
	if err := m.checkNodeSelector(); err != nil {
		return err
	}
	return m.check()
}

// check validates the rules that involve several settings.
func (m *Manifest) check() error {
	if m.MaxInstances > 0 && m.MinInstances > m.MaxInstances {
		return fmt.Errorf("minInstances (%d) is greater than maxInstances (%d)", m.MinInstances, m.MaxInstances)
	}
	if m.Image != "" && m.Runtime != "" && !runtimeinfo.Of(m.Runtime).Images {
		return fmt.Errorf("an image cannot have the runtime %s; use %s", m.Runtime, runtimeinfo.Either(runtimeinfo.ForImages()))
	}
	if m.Image != "" && len(m.Code)+len(m.Layers)+len(m.Include)+len(m.Exclude) > 0 {
		return errors.New("image cannot be combined with code, layers, include or exclude; build the files into the image")
	}
	if len(m.Network) > 1 && slices.Contains(m.Network, netpolicy.None) {
		return errors.New("network: none cannot be combined with other entries")
	}
	if m.Burst > 0 && m.Rate == 0 {
		return errors.New("burst requires a rate")
	}
	return nil
}

// Problem is one mistake in a manifest. Its text explains the fix.
type Problem struct {
	File string
	// Line and Column start at 1. They are 0 if unknown.
	Line, Column int
	Text         string
}

// Error uses the file:line:column format that editors and terminals recognize.
func (p *Problem) Error() string {
	if p.Line == 0 {
		return fmt.Sprintf("%s: %s", p.File, p.Text)
	}
	if p.Column == 0 {
		return fmt.Sprintf("%s:%d: %s", p.File, p.Line, p.Text)
	}
	return fmt.Sprintf("%s:%d:%d: %s", p.File, p.Line, p.Column, p.Text)
}

// join combines problems in line order. It drops repetitions, such as those of a mistake in the defaults.
func join(problems []*Problem) error {
	slices.SortStableFunc(problems, func(a, b *Problem) int {
		return cmp.Or(cmp.Compare(a.File, b.File), a.Line-b.Line, a.Column-b.Column)
	})
	problems = slices.CompactFunc(problems, func(a, b *Problem) bool { return *a == *b })
	errs := make([]error, len(problems))
	for i, p := range problems {
		errs[i] = p
	}
	return errors.Join(errs...)
}
