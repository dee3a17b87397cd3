package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/internal/textfile"
)

// clusterContext is what `covey login` stores about a cluster.
type clusterContext struct {
	Addresses []string `yaml:"addresses" json:"addresses"`
	// Fallbacks are the other nodes, as they advertised themselves at the login.
	Fallbacks []string `yaml:"fallbacks,omitempty" json:"fallbacks,omitempty"`
	// CA is in PEM. It is empty if the system's CAs verify the addresses.
	CA    string `yaml:"ca,omitempty" json:"ca,omitempty"`
	Token string `yaml:"token" json:"token"`

	unknown bool // the addresses must first prove that they belong to the cluster
}

// knows reports whether the context has an address with the host and port of an HTTPS URL.
func (to clusterContext) knows(url string) bool {
	plain := strings.Replace(url, "https://", "http://", 1)
	return slices.Contains(to.Addresses, url) || slices.Contains(to.Addresses, plain) || slices.Contains(to.Fallbacks, url)
}

// at returns the context with other addresses. Its token reaches them only over TLS, and only if
// the context knows them or the cluster's CA has certified them.
func (to clusterContext) at(addresses []string) clusterContext {
	moved := clusterContext{CA: to.CA, Token: to.Token}
	for _, address := range addresses {
		if !strings.Contains(address, "://") {
			address = "https://" + address
		}
		if !strings.HasPrefix(address, "https://") {
			return clusterContext{Addresses: addresses}
		}
		moved.Addresses = append(moved.Addresses, address)
		moved.unknown = moved.unknown || !to.knows(address)
	}
	return moved
}

// contextFile is a user's file of contexts.
type contextFile struct {
	Current  string                    `yaml:"current,omitempty" json:"current,omitempty"`
	Contexts map[string]clusterContext `yaml:"contexts" json:"contexts"`

	path string // empty if the user has no home directory
}

// readContexts reads the user's contexts. A missing file has none.
func (s *session) readContexts() (*contextFile, error) {
	f := &contextFile{}
	dir, _ := s.env.LookupEnv("XDG_CONFIG_HOME")
	if home, _ := s.env.LookupEnv("HOME"); dir == "" && home != "" {
		dir = filepath.Join(home, ".config")
	}
	if dir == "" {
		return f, nil
	}
	f.path = filepath.Join(dir, "covey", "contexts.yaml")
	raw, err := textfile.ReadFile(f.path)
	if err == nil {
		err = yaml.Unmarshal(raw, f)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read contexts from %s: %w", f.path, err)
	}
	return f, nil
}

// save replaces the file atomically. Only its owner can read it. It is in JSON's syntax, which is valid
// YAML, so that the SDKs need no library for it.
func (f *contextFile) save() error {
	if f.path == "" {
		return errors.New("save contexts: set HOME or XDG_CONFIG_HOME")
	}
	raw, err := json.MarshalIndent(f, "", "  ")
	if err := errors.Join(err, os.MkdirAll(filepath.Dir(f.path), 0o700)); err != nil {
		return fmt.Errorf("save contexts: %w", err)
	}
	return fsync.WriteFile(f.path, append(raw, '\n'))
}

func (f *contextFile) names() []string { return slices.Sorted(maps.Keys(f.Contexts)) }

func (f *contextFile) find(name string) (*clusterContext, error) {
	c, ok := f.Contexts[name]
	if !ok {
		return nil, usagef("there is no context %q; see `covey context list`, or create it with `covey login`", name)
	}
	return &c, nil
}

// selectedContext returns the context that applies to a command as it is, or nil. With --addr, that
// takes --context on the command line; otherwise see [clusterContext.at].
func (s *session) selectedContext(cmd *cobra.Command) (*clusterContext, error) {
	flags := cmd.Flags()
	switch {
	case flags.Changed("context"):
		// Like any flag, it overrides the environment, which may describe another cluster.
		s.token = ""
		if !flags.Changed("addr") {
			s.addr = nil
		}
		if !flags.Changed("token-file") {
			s.tokenFile = ""
		}
		if !flags.Changed("ca") {
			s.ca = ""
		}
	case len(s.addr) > 0, flags.Changed("data-dir"), s.context == "" && flagGiven(cmd, "data-dir"):
		return nil, nil
	}
	return s.currentContext()
}

// currentContext returns the context that the user chose by name or last switched to, or nil.
func (s *session) currentContext() (*clusterContext, error) {
	f, err := s.readContexts()
	switch {
	case s.context == "" && errors.Is(err, fs.ErrPermission): // HOME is another user's, as after su
		return nil, nil
	case err != nil:
		return nil, err
	case s.context != "":
		return f.find(s.context)
	case f.Current != "":
		return f.find(f.Current)
	}
	return nil, nil
}

// warnOfOverride tells the user if the environment hides the current context.
func (s *session) warnOfOverride() {
	for _, name := range []string{"COVEY_ADDR", "COVEY_CONTEXT", "COVEY_DATA_DIR"} {
		if value, _ := s.env.LookupEnv(name); value != "" {
			s.say("%s is set and overrides the current context; unset it", name)
		}
	}
}

// contextNames completes the name of a context.
func (s *session) contextNames(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	f, err := s.readContexts()
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return f.names(), cobra.ShellCompDirectiveNoFileComp
}

// contextCommand is `covey context`.
func contextCommand(sess *session) *cobra.Command {
	named := func(verb, short string, work func(f *contextFile, name string) error) *cobra.Command {
		return &cobra.Command{
			Use: verb + " NAME", Short: short, Example: "  covey context " + verb + " production",
			Args: exactly(1, "the name of a context"), ValidArgsFunction: sess.contextNames,
			RunE: sess.withContexts(func(f *contextFile, args []string) error { return work(f, args[0]) }),
		}
	}
	list := &cobra.Command{
		Use: "list", Short: "List the clusters that you have logged in to", Example: "  covey context list", Args: none,
		RunE: sess.withContexts(func(f *contextFile, _ []string) error { return sess.listContexts(f) }),
	}
	return group("context", "Switch between the clusters that you have logged in to", list,
		named("use", "Send later commands to another cluster", sess.useContext),
		named("delete", "Forget a cluster's addresses and token", sess.deleteContext))
}

// logoutCommand is `covey logout`.
func logoutCommand(sess *session) *cobra.Command {
	return &cobra.Command{
		Use: "logout", Short: "Forget the current cluster's addresses and token",
		Long:    "Delete the current context from this machine. Its token stays valid until you run \"covey token delete\".",
		Example: "  covey logout\n  covey logout --context staging", Args: none,
		RunE: sess.withContexts(func(f *contextFile, _ []string) error {
			if sess.token != "" {
				defer sess.say("COVEY_TOKEN is still set; unset it too")
			}
			name := cmp.Or(sess.context, f.Current)
			if name == "" {
				sess.say("there is no current context; `covey context list` shows any others")
				return nil
			}
			return sess.deleteContext(f, name)
		}),
	}
}

// withContexts wraps a command that needs the user's contexts, and no cluster.
func (s *session) withContexts(work func(f *contextFile, args []string) error) runFunc {
	return func(_ *cobra.Command, args []string) error {
		f, err := s.readContexts()
		if err != nil {
			return err
		}
		return work(f, args)
	}
}

func (s *session) useContext(f *contextFile, name string) error {
	if _, err := f.find(name); err != nil {
		return err
	}
	f.Current = name
	if err := f.save(); err != nil {
		return err
	}
	s.say("switched to context %s", name)
	s.warnOfOverride()
	return nil
}

func (s *session) deleteContext(f *contextFile, name string) error {
	if _, err := f.find(name); err != nil {
		return err
	}
	delete(f.Contexts, name)
	if f.Current == name {
		f.Current = ""
	}
	if err := f.save(); err != nil {
		return err
	}
	s.say("deleted context %s; its token stays valid until you run `covey token delete`", name)
	return nil
}

func (s *session) listContexts(f *contextFile) error {
	type item struct {
		Name      string   `json:"name"`
		Current   bool     `json:"current"`
		Addresses []string `json:"addresses"`
	}
	t := newTable("NAME", "CURRENT", "ADDRESSES")
	items := []item{}
	for _, name := range f.names() {
		it := item{name, name == f.Current, slices.Concat(f.Contexts[name].Addresses, f.Contexts[name].Fallbacks)}
		t.row(it.Name, it.Current, strings.Join(it.Addresses, ","))
		items = append(items, it)
	}
	return s.printTable(t, items)
}
