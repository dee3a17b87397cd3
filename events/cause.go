package events

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// maxCause limits a cause, in bytes.
const maxCause = 160

// unspaced has the scripts that put no space between words, with their punctuation.
const unspaced = `\p{Han}\p{Thai}\x{3000}-\x{30ff}，：；（）！？`

var numberedWord = regexp.MustCompile(`[^` + unspaced + `]*\p{Nd}[^` + unspaced + `]*`)

// MaskNumbers replaces a word that has a digit with #. In a language such as Chinese, where a whole sentence has no space,
// the text around the number stays.
func MaskNumbers(word string) string { return numberedWord.ReplaceAllLiteralString(word, "#") }

// CauseOf reduces the stored reason of a failure to what it shares with others of its kind: the first line of the last
// error, with # for each word that has a digit. errorType is set if the handler has raised that error.
func CauseOf(reason string) (cause, errorType string) {
	if _, raised, ok := strings.Cut(reason, "function: "); ok && strings.Contains(raised, ": ") {
		errorType, reason, _ = strings.Cut(raised, ": ")
		cause = errorType + ":"
	} else if _, last, ok := strings.Cut(reason, "last error: "); ok {
		reason = last
	}
	line, _, _ := strings.Cut(reason[:min(len(reason), 4*maxCause)], "\n")
	words := strings.Fields(line)
	for i, word := range words {
		isStatus := i > 0 && slices.Contains([]string{"status", "HTTP"}, words[i-1]) && len(strings.TrimRight(word, ",:;.")) == 3
		if !isStatus && strings.ContainsFunc(word, unicode.IsDigit) {
			words[i] = MaskNumbers(word)
		}
	}
	cause = strings.TrimSpace(cause + " " + strings.Join(words, " "))
	cause = strings.Map(func(r rune) rune { // it must survive a form and a command line
		if unicode.IsControl(r) {
			return -1
		}
		return r
	}, strings.ToValidUTF8(cause[:min(len(cause), maxCause)], ""))
	return strings.Clone(strings.TrimSpace(cause)), strings.Clone(errorType)
}
