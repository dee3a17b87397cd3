package cli

import (
	"strings"
	"testing"
)

func TestOnlyASingleLineOfASecretLosesItsNewline(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]string{"word\n": "word", "word\r\n": "word", "word": "word", "BEGIN\nkey\nEND\n": "BEGIN\nkey\nEND\n"} {
		g := secretCommands{&session{}}
		g.env.Stdin = strings.NewReader(in)
		if got, err := g.readValue(t.Context(), "", "KEY"); err != nil || string(got) != want {
			t.Errorf("%q: got %q, %v, want %q", in, got, err, want)
		}
	}
}
