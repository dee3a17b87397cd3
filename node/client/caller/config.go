package caller

import (
	"cmp"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/covey-dev/covey/node/client"
)

// Config says how to reach a cluster. What it leaves out comes from COVEY_ADDR, COVEY_TOKEN or COVEY_TOKEN_FILE, COVEY_CA
// and COVEY_APP. Without an address, it comes from the cluster of `covey login` that COVEY_CONTEXT names.
type Config struct {
	// Addresses are those of one or more nodes, as "host:port" or as URLs.
	Addresses []string
	// Token needs the scope invoke, and read as well to list calls and to read tables and buckets. It also identifies the cluster's certificates.
	Token string
	// CA is the path of a PEM file with the CAs to trust instead.
	CA string
	// Context names a cluster that `covey login` has stored. It replaces Addresses, and the variables above except for COVEY_APP.
	Context string
	// App is that of the names that have none. The default is "default".
	App string
	// MaxConns limits the connections to each node, and so the calls in flight there. Others wait. The default is 1,024.
	MaxConns int
}

// login is what `covey login` stores about a cluster.
type login struct {
	Addresses, Fallbacks []string
	CA, Token            string
}

// resolve completes the configuration. A login's token goes only to that login's nodes.
func (c Config) resolve() (cfg client.Config, err error) {
	if c.Context != "" && len(c.Addresses) > 0 {
		return cfg, errors.New("set either Addresses or Context")
	}
	if c.Context == "" {
		if err := c.readEnvironment(); err != nil {
			return cfg, err
		}
	}
	to := login{Addresses: c.Addresses}
	if len(c.Addresses) == 0 {
		if to, err = readLogin(cmp.Or(c.Context, os.Getenv("COVEY_CONTEXT"))); err != nil {
			return cfg, err
		}
	}
	if c.CA != "" {
		if to.CA, err = readText(c.CA); err != nil {
			return cfg, err
		}
	}
	cfg = client.Config{
		Addresses: to.Addresses, Fallbacks: to.Fallbacks, Token: cmp.Or(c.Token, to.Token), MaxConns: cmp.Or(c.MaxConns, defaultMaxConns),
		ResponseTimeout: silenceLimit, SubmitTimeout: silenceLimit,
	}
	if to.CA != "" || c.CA != "" {
		cfg.Roots = x509.NewCertPool()
		if !cfg.Roots.AppendCertsFromPEM([]byte(to.CA)) {
			return cfg, fmt.Errorf("%s has no certificate in PEM", cmp.Or(c.CA, "the login's CA"))
		}
	}
	return cfg, nil
}

func (c *Config) readEnvironment() (err error) {
	if len(c.Addresses) == 0 {
		c.Addresses = strings.FieldsFunc(os.Getenv("COVEY_ADDR"), func(r rune) bool { return r == ',' || r == ' ' })
	}
	c.CA = cmp.Or(c.CA, os.Getenv("COVEY_CA"))
	if file := os.Getenv("COVEY_TOKEN_FILE"); file != "" && c.Token == "" {
		c.Token, err = readText(file)
	}
	c.Token = cmp.Or(c.Token, strings.TrimSpace(os.Getenv("COVEY_TOKEN")))
	return err
}

// readLogin returns a stored context. It ignores the current one, so that a unit test does not reach the cluster that its author deploys to.
func readLogin(name string) (login, error) {
	if name == "" {
		return login{}, errors.New("there is no node to ask; set Addresses or COVEY_ADDR. " +
			"The client uses a cluster of `covey login` only if Context or COVEY_CONTEXT names it; see `covey context list`")
	}
	path := filepath.Join(cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(cmp.Or(os.Getenv("HOME"), "/"), ".config")), "covey", "contexts.yaml")
	var file struct{ Contexts map[string]login }
	text, err := readText(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return login{}, err
	}
	if err == nil && json.Unmarshal([]byte(text), &file) != nil {
		return login{}, fmt.Errorf("%s is not in JSON's syntax; `covey context use NAME` rewrites it", path)
	}
	found := file.Contexts[name]
	if len(found.Addresses) == 0 {
		return found, fmt.Errorf("there is no context %q; see `covey context list`", name)
	}
	return found, nil
}

// readText returns a file in UTF-8, without a byte order mark and the space around it.
func readText(path string) (string, error) {
	raw, err := os.ReadFile(path)
	text := strings.TrimSpace(strings.TrimPrefix(string(raw), "\uFEFF"))
	if strings.ContainsRune(text, 0) {
		return "", fmt.Errorf("%s is not in UTF-8; save it in that encoding", path)
	}
	return text, err
}
