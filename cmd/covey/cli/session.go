package cli

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/internal/textfile"
	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/client"
)

// session holds the global settings of one run and connects commands to the cluster.
type session struct {
	printer
	// ran is set once the command line is parsed. Earlier errors are usage errors.
	ran bool

	addr      []string
	token     string
	tokenFile string
	ca        string
	context   string
	dataDir   string
	appName   string
	appInFile bool // a covey.yaml has named it
	config    string
}

// registerFlags registers the global flags.
func (s *session) registerFlags(root *cobra.Command) {
	f := root.PersistentFlags()
	f.StringSliceVar(&s.addr, "addr", nil, "API addresses of one or more nodes, as HOST:PORT or URLs, separated by commas")
	f.StringVar(&s.tokenFile, "token-file", "", "file that contains the API token (or set COVEY_TOKEN)")
	f.StringVar(&s.ca, "ca", "", "PEM file of the certificate authority to trust (default the one that the token names, and the system's)")
	f.StringVar(&s.context, "context", "", "name of a cluster that covey login has stored (default the current context)")
	f.StringVar(&s.dataDir, "data-dir", node.DefaultConfig().DataDir, "the node's data directory")
	f.StringVarP(&s.appName, "app", "a", "default", "app for names without an APP/ prefix, instead of the one in the nearest covey.yaml")
	f.StringVarP(&s.output, "output", "o", "table", "output format: table or json")
	f.StringVar(&s.config, "config", "", "YAML file of settings, named after their flags")
	for _, name := range []string{"addr", "token-file", "ca", "context", "data-dir", "app", "output", "config"} {
		configurable(root.PersistentFlags(), name)
	}
	completeFlag(root, "output", "table", "json")
}

// target reads "[APP/]NAME[:QUALIFIER]".
func (s *session) target(arg string) (app, name, qualifier string, err error) {
	app = s.appName
	name = arg
	if before, after, ok := strings.Cut(arg, "/"); ok {
		app = before
		name = after
	}
	name, qualifier, _ = strings.Cut(name, ":")
	incomplete := app == "" || name == "" || strings.HasSuffix(arg, ":") // as after an unset variable
	if incomplete || strings.Contains(name, "/") {
		return "", "", "", usagef("invalid name %q: want [APP/]NAME[:QUALIFIER]", arg)
	}
	return app, name, qualifier, nil
}

// parseName reads "[APP/]NAME" for commands that take no qualifier.
func (s *session) parseName(arg string) (app, name string, err error) {
	app, name, qualifier, err := s.target(arg)
	if err == nil && qualifier != "" {
		err = usagef("%q: this command does not accept a version, an alias or a key", arg)
	}
	return app, name, err
}

// optionalName reads [[APP/]NAME]. Without an argument, it returns the current app and no name.
func (s *session) optionalName(args []string) (app, name string, err error) {
	if len(args) == 0 {
		return s.appName, "", nil
	}
	return s.parseName(args[0])
}

// appOrAll returns the current app, or for --all the empty name, which selects every app.
func (s *session) appOrAll(all bool) string {
	if all {
		return ""
	}
	return s.appName
}

type runFunc = func(*cobra.Command, []string) error

// with wraps a command so that it runs with a client, which is closed afterwards.
func (s *session) with(work func(cmd *cobra.Command, c *client.Client, args []string) error) runFunc {
	return func(cmd *cobra.Command, args []string) error {
		c, err := s.connect(cmd)
		if err != nil {
			return err
		}
		defer c.Close()
		return work(cmd, c, args)
	}
}

// withName is like with, for commands whose first argument, if they have any, is [APP/]NAME.
func (s *session) withName(work func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error) runFunc {
	return func(cmd *cobra.Command, args []string) error {
		app, name, err := s.optionalName(args)
		if err != nil {
			return err
		}
		return s.with(func(cmd *cobra.Command, c *client.Client, args []string) error { return work(cmd, c, app, name, args) })(cmd, args)
	}
}

// addressFile holds a running node's API address, for commands on the same machine.
const addressFile = "api.addr"

// connect creates a client for the selected cluster.
func (s *session) connect(cmd *cobra.Command) (*client.Client, error) {
	to, secure, err := s.selectCluster(cmd)
	if err != nil {
		return nil, err
	}
	cfg := client.DefaultConfig()
	cfg.TLS = secure
	cfg.Warn = func(text string) { s.say("warning: %s", text) }
	var asking sync.Mutex
	answers := map[string]error{} // a command that changes many things at once asks each question only once
	cfg.Confirm = func(risk string) error {
		asking.Lock()
		defer asking.Unlock()
		if _, asked := answers[risk]; !asked {
			answers[risk] = s.ask(cmd, risk)
		}
		return answers[risk]
	}
	return to.connect(cfg)
}

// selectCluster returns the addresses and the credentials that a command uses. secure is nil unless it pins a local node.
func (s *session) selectCluster(cmd *cobra.Command) (to clusterContext, secure *tls.Config, _ error) {
	stored, err := s.selectedContext(cmd)
	if err != nil {
		return to, nil, err
	}
	to.Addresses = s.addr
	// A data directory's tokens are never sent to an arbitrary address.
	var tokenFiles []string
	switch {
	case stored != nil:
		to = *stored
		if len(s.addr) > 0 {
			to.Addresses = s.addr
			to.Fallbacks = nil
		}
	case len(s.addr) == 0:
		if _, err := os.Stat(s.dataDir); errors.Is(err, fs.ErrNotExist) && flagGiven(cmd, "data-dir") {
			return to, nil, fmt.Errorf("%w: data directory %s does not exist; check --data-dir and COVEY_DATA_DIR", client.ErrUnavailable, s.dataDir)
		}
		to.Addresses = []string{s.localAddress()}
		if s.ca == "" {
			secure = pinned(filepath.Join(s.dataDir, certificateLink))
		}
		tokenFiles = []string{node.LocalTokenFile, node.AdminTokenFile}
	case flagGiven(cmd, "data-dir"):
		tokenFiles = []string{node.AdminTokenFile}
		if len(s.addr) == 1 && strings.TrimPrefix(s.addr[0], "http://") == s.localAddress() {
			tokenFiles = []string{node.LocalTokenFile, node.AdminTokenFile}
		}
	case s.token == "" && s.tokenFile == "" && s.ca == "":
		current, err := s.currentContext()
		if err != nil {
			return to, nil, err
		}
		if current != nil {
			to = current.at(s.addr)
			if to.Token == "" {
				s.say("note: the current context's token goes to this address only over https")
			}
		}
	}
	token, tokenErr := s.secret(tokenFiles)
	ca, err := s.readCA()
	if err := errors.Join(tokenErr, err); err != nil {
		return to, nil, err
	}
	to.Token = cmp.Or(token, to.Token)
	to.CA = cmp.Or(ca, to.CA)
	return to, secure, nil
}

// connect creates a client. It adds the addresses and credentials to cfg.
func (to clusterContext) connect(cfg client.Config) (*client.Client, error) {
	cfg.Addresses = to.Addresses
	cfg.Token = to.Token
	cfg.Fallbacks = to.Fallbacks
	cfg.ClusterCAOnly = to.unknown
	if to.CA != "" {
		cfg.Roots = x509.NewCertPool()
		cfg.Roots.AppendCertsFromPEM([]byte(to.CA)) // an empty pool rejects every server
	}
	c, err := client.New(cfg)
	if err != nil {
		return nil, &usageError{err}
	}
	return c, nil
}

// flagGiven reports whether a setting was set by a flag, the environment or the config
// file.
func flagGiven(cmd *cobra.Command, name string) bool {
	f := cmd.Flags().Lookup(name)
	return f != nil && (f.Changed || f.Value.String() != f.DefValue)
}

// localAddress returns the local node's API address from addressFile, or the default.
func (s *session) localAddress() string {
	raw, err := textfile.ReadFile(filepath.Join(s.dataDir, addressFile))
	if text := strings.TrimSpace(string(raw)); err == nil && text != "" {
		return text
	}
	return fmt.Sprintf("127.0.0.1:%d", node.DefaultAPIPort)
}

// secret returns the API token. It falls back to the given files in the data directory.
func (s *session) secret(files []string) (string, error) {
	if s.tokenFile != "" {
		raw, err := textfile.ReadFile(s.tokenFile)
		if err != nil {
			return "", fmt.Errorf("read token: %w", err)
		}
		return strings.TrimSpace(string(raw)), nil
	}
	if s.token != "" {
		return s.token, nil
	}
	for _, name := range files {
		if raw, err := textfile.ReadFile(filepath.Join(s.dataDir, name)); err == nil {
			return strings.TrimSpace(string(raw)), nil
		}
	}
	return "", nil // the server will report the missing token
}

// certificateLink points from a running node's data directory to its API certificate.
const certificateLink = "api.crt"

// pinned returns a TLS configuration that accepts only the certificate in a file, or nil if
// there is none. A node's certificate rarely names the loopback address.
func pinned(path string) *tls.Config {
	rest, _ := textfile.ReadFile(path)
	leaf, rest := pem.Decode(rest)
	for leaf != nil && leaf.Type != "CERTIFICATE" {
		leaf, rest = pem.Decode(rest)
	}
	if leaf == nil {
		return nil
	}
	return &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(s tls.ConnectionState) error {
		if !bytes.Equal(s.PeerCertificates[0].Raw, leaf.Bytes) {
			return fmt.Errorf("the server's certificate differs from %s", path)
		}
		return nil
	}}
}

// readCA returns the certificates in the --ca file, or "" without that setting.
func (s *session) readCA() (string, error) {
	if s.ca == "" {
		return "", nil
	}
	pem, err := textfile.ReadFile(s.ca)
	if err != nil {
		return "", fmt.Errorf("read CA file: %w", err)
	}
	if !x509.NewCertPool().AppendCertsFromPEM(pem) {
		return "", fmt.Errorf("read CA file: %s contains no certificate", s.ca)
	}
	return string(pem), nil
}

// completionTimeout limits how long shell completion waits for the cluster.
const completionTimeout = 2 * time.Second

// completer returns a completion function that fetches names from the cluster. On error
// it offers none.
func (s *session) completer(names func(ctx context.Context, c *client.Client) ([]string, error)) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 || s.loadConfig(cmd) != nil || s.chooseAppHere(cmd, nil) != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		c, err := s.connect(cmd)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		defer c.Close()
		ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
		defer cancel()
		found, err := names(ctx, c)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return found, cobra.ShellCompDirectiveNoFileComp
	}
}

func (s *session) sourceNames(kinds ...string) cobra.CompletionFunc {
	return s.completer(func(ctx context.Context, c *client.Client) (names []string, _ error) {
		sources, err := sourceCommands{s, kinds}.sources(ctx, c, s.appName)
		for _, source := range sources {
			names = append(names, source.Name)
		}
		return names, err
	})
}
