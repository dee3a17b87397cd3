// Package shellword quotes text for the commands that Covey prints or passes to a POSIX shell.
package shellword

import (
	"regexp"
	"strings"
)

// Quote returns text as one word of a command. It adds quotes only if the word needs them.
func Quote(text string) string {
	if regexp.MustCompile(`^[\w./][\w./:=@,-]*$`).MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
