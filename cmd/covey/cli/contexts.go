package cli

import (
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
)

// clusterContext is what `covey login` stores about a cluster.
type clusterContext struct {
	Addresses []string `yaml:"addresses"`
	// Fallbacks are the other nodes, as they advertised themselves at the login.
	Fallbacks []string `yaml:"fallbacks,omitempty"`
	// CA is in PEM. It is empty if the system's CAs verify the addresses.
	CA    string `yaml:"ca,omitempty"`
	Token string `yaml:"token"`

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
	Current  string                    `yaml:"current,omitempty"`
	Contexts map[string]clusterContext `yaml:"contexts"`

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
	raw, err := os.ReadFile(f.path)
	if err == nil {
		err = yaml.Unmarshal(raw, f)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read contexts from %s: %w", f.path, err)
	}
	return f, nil
}

// save replaces the file atomically. Only its owner can read it.
func (f *contextFile) save() error {
	if f.path == "" {
		return errors.New("save contexts: set HOME or XDG_CONFIG_HOME")
	}
	raw, err := yaml.Marshal(f)
	if err := errors.Join(err, os.MkdirAll(filepath.Dir(f.path), 0o700)); err != nil {
		return fmt.Errorf("save contexts: %w", err)
	}
	return fsync.WriteFile(f.path, raw)
}

func (f *contextFile) names() []string { return slices.Sorted(maps.Keys(f.Contexts)) }

func (f *contextFile) find(name string) (*clusterContext, error) {
	c, ok := f.Contexts[name]
	if !ok {
		return nil, usagef("there is no context %q; see covey cluster context, or create it with covey login", name)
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

// contextCommand is `covey cluster context`.
func contextCommand(sess *session) *cobra.Command {
	cmd := &cobra.Command{
		Use: "context [NAME]", Short: "Show the clusters that you have logged in to, or switch to one",
		Example: "  covey cluster context\n  covey cluster context production\n  covey cluster context staging --delete",
		Args:    between(0, 1, "at most the name of a context"), ValidArgsFunction: sess.contextNames,
	}
	remove := deleteFlag(cmd, "the context, not its token")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		f, err := sess.readContexts()
		if err != nil {
			return err
		}
		if len(args) == 0 && !*remove {
			return sess.listContexts(f)
		}
		name := strings.Join(args, "")
		if _, err := f.find(name); err != nil {
			return err
		}
		done := "switched to context %s"
		if *remove {
			done = "deleted context %s; its token stays valid until you run covey token delete"
			delete(f.Contexts, name)
			if f.Current == name {
				f.Current = ""
			}
		} else {
			f.Current = name
			defer sess.warnOfOverride()
		}
		if err := f.save(); err != nil {
			return err
		}
		sess.say(done, name)
		return nil
	}
	return cmd
}

func (s *session) listContexts(f *contextFile) error {
	type item struct {
		Name      string   `json:"name"`
		Current   bool     `json:"current"`
		Addresses []string `json:"addresses"`
	}
	t, items := newTable("NAME", "CURRENT", "ADDRESSES"), []item{}
	for _, name := range f.names() {
		it := item{name, name == f.Current, slices.Concat(f.Contexts[name].Addresses, f.Contexts[name].Fallbacks)}
		t.row(it.Name, it.Current, strings.Join(it.Addresses, ","))
		items = append(items, it)
	}
	return s.printTable(t, items)
}
