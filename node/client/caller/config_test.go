package caller

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestConfigIsCompletedAsTheCommandsIs(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "covey"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"token":               "\uFEFFfiled\r\n",
		"covey/contexts.yaml": `{"current": "a", "contexts": {"a": {"addresses": ["a:1"], "token": "of-a"}, "b": {"addresses": ["b:1"], "token": "of-b"}}}`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, tc := range map[string]struct {
		cfg  Config
		env  map[string]string
		want string
	}{
		"arguments":            {Config{Addresses: []string{"x:1"}, Token: "given"}, map[string]string{"COVEY_ADDR": "y:1", "COVEY_TOKEN": "set"}, "[x:1] given"},
		"variables":            {Config{}, map[string]string{"COVEY_ADDR": "x:1, y:1", "COVEY_TOKEN": "set"}, "[x:1 y:1] set"},
		"a token's file":       {Config{}, map[string]string{"COVEY_ADDR": "x:1", "COVEY_TOKEN_FILE": filepath.Join(dir, "token")}, "[x:1] filed"},
		"the current login":    {Config{}, nil, "only if Context or COVEY_CONTEXT names it"},
		"a variable's login":   {Config{}, map[string]string{"COVEY_CONTEXT": "a"}, "[a:1] of-a"},
		"a named login":        {Config{Context: "b"}, map[string]string{"COVEY_ADDR": "x:1", "COVEY_TOKEN": "set"}, "[b:1] of-b"},
		"another node":         {Config{}, map[string]string{"COVEY_ADDR": "x:1"}, "[x:1]  <nil>"},
		"an unknown login":     {Config{Context: "c"}, nil, `no context "c"`},
		"a CA that is not one": {Config{Context: "a", CA: filepath.Join(dir, "token")}, nil, "no certificate"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("XDG_CONFIG_HOME", dir)
			for _, variable := range []string{"COVEY_ADDR", "COVEY_TOKEN", "COVEY_TOKEN_FILE", "COVEY_CA", "COVEY_CONTEXT"} {
				t.Setenv(variable, tc.env[variable])
			}
			cfg, err := tc.cfg.resolve()
			if got := fmt.Sprintln(cfg.Addresses, cfg.Token, err); !strings.Contains(got, tc.want) {
				t.Errorf("got %s, want %s", got, tc.want)
			}
		})
	}
}
