package printable

import "strings"

// WithoutColors removes ANSI's control sequences, such as those for colors, from text.
func WithoutColors(text string) string {
	const start = "\x1b["
	if !strings.Contains(text, start) {
		return text
	}
	var plain strings.Builder
	for {
		before, sequence, found := strings.Cut(text, start)
		plain.WriteString(before)
		final := strings.TrimLeft(sequence, "0123456789;:?")
		if !found || final == "" {
			return plain.String()
		}
		text = strings.TrimPrefix(final, letterAt(final))
	}
}

// letterAt returns the first byte of text if it is an ASCII letter, or "".
func letterAt(text string) string {
	if lower := text[0] | 0x20; lower >= 'a' && lower <= 'z' {
		return text[:1]
	}
	return ""
}
