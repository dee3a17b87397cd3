package host

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

const (
	// KeysVariable holds keys, separated by commas or line breaks. KEY opens all functions of the level
	// function, and FUNCTION:KEY opens one.
	KeysVariable = "AZURE_FUNCTION_KEYS"
	// MasterKeyVariable holds keys that open the functions of every level.
	MasterKeyVariable = "AZURE_MASTER_KEY"
)

// Any other level needs a master key.
const (
	// Anonymous is the only level that needs no key.
	Anonymous     = "anonymous"
	functionLevel = "function"
)

// key holds a hash, so that a comparison takes the same time for any length.
type key struct {
	hash     [sha256.Size]byte
	function string // or "" for all
	master   bool
}

// keys opens nothing if it is empty.
type keys []key

// parseKeys refuses what may be a passphrase, JSON or half of an entry, because any piece of that would become a key.
// It also refuses what only says where a key is.
func parseKeys(ordinary, master string) (all keys, _ error) {
	for variable, text := range map[string]string{KeysVariable: ordinary, MasterKeyVariable: master} {
		for entry := range strings.FieldsFuncSeq(text, func(c rune) bool { return c == ',' || c == '\n' }) {
			if entry = strings.TrimSpace(entry); entry == "" {
				continue
			}
			m := keyEntry.FindStringSubmatch(entry)
			if m == nil || m[1] != "" && variable == MasterKeyVariable {
				return nil, fmt.Errorf("%s must hold keys without spaces, quotes or brackets, separated by commas; only in %s may one be FUNCTION:KEY", variable, KeysVariable)
			}
			if _, err := os.Stat(m[2]); err == nil && filepath.IsAbs(m[2]) { // an older key may start with a slash too
				return nil, fmt.Errorf("%s holds the path of a file, which anyone could guess; list it under secrets instead of secretFiles", variable)
			}
			all = append(all, key{hash: sha256.Sum256([]byte(m[2])), function: m[1], master: variable == MasterKeyVariable})
		}
	}
	return all, nil
}

var keyEntry = regexp.MustCompile(`^(?:([\w.-]+):)?([^\s:"'{}()<>\[\]]+)$`)

// open reports whether a client's key admits it to a function.
func (all keys) open(f *Function, given string) bool {
	hash := sha256.Sum256([]byte(given))
	matches := 0
	for _, k := range all {
		applies := k.function == "" || strings.EqualFold(k.function, f.Name)
		if k.master || applies && f.Trigger().AuthLevel == functionLevel {
			matches |= subtle.ConstantTimeCompare(k.hash[:], hash[:])
		}
	}
	return matches == 1
}

// KeyVariable returns the variable with the ordinary keys of an HTTP trigger, or "" if it needs none.
func (b *Binding) KeyVariable() string {
	switch b.AuthLevel {
	case Anonymous:
		return ""
	case functionLevel:
		return KeysVariable
	}
	return MasterKeyVariable
}
