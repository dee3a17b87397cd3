package state

import (
	"fmt"
	"strings"
)

// CheckFunctionName validates a function name. It must match Lambda's pattern and be
// usable as a host name label or path segment.
func CheckFunctionName(name FunctionName) error {
	if !isName(string(name), isWordByte) {
		return fmt.Errorf("function name %q: want 1 to %d letters, digits, '-' or '_', with a letter or digit at both ends",
			clip(string(name)), maxName)
	}
	return nil
}

// CheckAppName validates an app name, which must be a DNS label.
func CheckAppName(name AppName) error {
	if !isName(string(name), func(c byte) bool { return c == '-' || isDigit(c) || isLower(c) }) {
		return fmt.Errorf("app name %q: want 1 to %d lower-case letters, digits or '-', with a letter or digit at both ends",
			clip(string(name)), maxName)
	}
	return nil
}

// CheckAliasName validates an alias name. It must not look like a version number.
func CheckAliasName(name AliasName) error {
	s := string(name)
	_, number := parseNumber(s)
	if number || !isWord(s, maxAlias) {
		return fmt.Errorf("alias %q: want 1 to %d letters, digits, '-' or '_', not digits alone", clip(s), maxAlias)
	}
	return nil
}

func checkApp(name string) error { return CheckAppName(AppName(name)) }

// checkAppOrPattern also accepts a pattern such as "pr-*".
func checkAppOrPattern(name string) error {
	prefix, isPattern := AppName(name).Prefix()
	if !isPattern {
		return checkApp(name)
	} else if prefix == "" || checkApp(prefix+"x") != nil {
		return fmt.Errorf("%q is not the start of an app's name, followed by *", clip(name))
	}
	return nil
}

// checkID accepts UUIDs, ULIDs and other IDs that are safe in a key or path.
func checkID(field, id string) error {
	if !isWord(id, maxID) {
		return fmt.Errorf("%s %q: want 1 to %d letters, digits, '-' or '_'", field, clip(id), maxID)
	}
	return nil
}

// isName reports whether all bytes are allowed and both ends are a letter or
// digit.
func isName(s string, allowed func(byte) bool) bool {
	badLength := s == "" || len(s) > maxName
	if badLength || !isAlnum(s[0]) || !isAlnum(s[len(s)-1]) {
		return false
	}
	for i := range len(s) {
		if !allowed(s[i]) {
			return false
		}
	}
	return true
}

// isWord reports whether s matches Lambda's pattern [a-zA-Z0-9-_]+ within the length
// limit.
func isWord(s string, maxLen int) bool {
	if s == "" || len(s) > maxLen {
		return false
	}
	for i := range len(s) {
		if !isWordByte(s[i]) {
			return false
		}
	}
	return true
}

// isEnvName reports whether s is a portable environment variable name.
func isEnvName(s string) bool {
	if s == "" || isDigit(s[0]) {
		return false
	}
	for i := range len(s) {
		if s[i] == '-' || !isWordByte(s[i]) {
			return false
		}
	}
	return true
}

// isDigest reports whether s is 64 lowercase hex digits with an optional "sha256:"
// prefix.
func isDigest(s string) bool {
	s = strings.TrimPrefix(s, "sha256:")
	if len(s) != 64 {
		return false
	}
	for i := range len(s) {
		if !isDigit(s[i]) && (s[i] < 'a' || s[i] > 'f') {
			return false
		}
	}
	return true
}

// Valid names are ASCII, so checking bytes rather than runes is enough.
func isDigit(c byte) bool { return c >= '0' && c <= '9' }
func isLower(c byte) bool { return c >= 'a' && c <= 'z' }

func isAlnum(c byte) bool { return isDigit(c) || isLower(c) || (c >= 'A' && c <= 'Z') }

func isWordByte(c byte) bool { return isAlnum(c) || c == '-' || c == '_' }

// clip truncates an overlong name for use in a message.
func clip(s string) string {
	const maxLen = 80
	if len(s) <= maxLen {
		return s
	}
	return strings.ToValidUTF8(s[:maxLen], "") + "…"
}
