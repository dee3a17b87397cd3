// Package sqlscript splits a script for SQLite into statements, by the rules of sqlite3_complete.
package sqlscript

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
	"strings"
)

// MaxStatement bounds a statement in bytes. It holds the largest row of D1, 2 MB, as a hexadecimal literal.
const MaxStatement = 5 << 20

// transaction matches the statements that D1 refuses, because it runs each request in a transaction of its own.
var transaction = regexp.MustCompile(`(?i)^(BEGIN|COMMIT|END)(\s+(DEFERRED|IMMEDIATE|EXCLUSIVE))?(\s+TRANSACTION)?$`)

// Statements yields each statement without its semicolon and the comments before it. It leaves out BEGIN and COMMIT.
// An error ends the sequence.
func Statements(script io.Reader) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		scanner := bufio.NewScanner(script)
		scanner.Buffer(nil, MaxStatement)
		scanner.Split(split)
		open := false
		for scanner.Scan() {
			text := strings.TrimSpace(scanner.Text())
			if m := transaction.FindStringSubmatch(text); m != nil {
				open = strings.EqualFold(m[1], "BEGIN")
			} else if text != "" && !yield(text, nil) {
				return
			}
		}
		if err := scanner.Err(); err != nil {
			yield("", fmt.Errorf("read a statement of at most %d MiB: %w", MaxStatement>>20, err))
		} else if open {
			yield("", errors.New("it has BEGIN without COMMIT, so it is probably cut short"))
		}
	}
}

// HasQuery reports whether a statement has the keyword SELECT outside its texts, quoted names and comments.
func HasQuery(statement string) bool {
	data := []byte(strings.ToUpper(statement))
	if !bytes.Contains(data, []byte("SELECT")) { // spares most rows of a dump the slower search
		return false
	}
	for len(data) > 0 {
		n, _ := token(data)
		if string(data[:n]) == "SELECT" {
			return true
		}
		data = data[n:]
	}
	return false
}

// split implements [bufio.SplitFunc]. A trigger has statements of its own, and ends only with "; END;".
func split(data []byte, atEOF bool) (advance int, statement []byte, _ error) {
	start := 0
	var first []string
	var last [2]string
	for at := 0; at < len(data); {
		n, blank := token(data[at:])
		if at+n == len(data) && !atEOF {
			return 0, nil, nil // the token may go on
		}
		text := ""
		if n <= len("TEMPORARY") {
			text = strings.ToUpper(string(data[at : at+n]))
		}
		at += n
		switch {
		case blank && first == nil:
			start = at
		case blank:
		case text == ";" && (!isTrigger(first) || last == [2]string{";", "END"}):
			return at, data[start : at-1], nil
		default:
			last = [2]string{last[1], text}
			if len(first) < 3 {
				first = append(first, text)
			}
		}
	}
	if len(data) == 0 {
		return 0, nil, nil
	}
	return len(data), data[start:], nil
}

func isTrigger(first []string) bool {
	start := strings.Join(first, " ")
	return strings.HasPrefix(start, "CREATE TRIGGER") || start == "CREATE TEMP TRIGGER" || start == "CREATE TEMPORARY TRIGGER"
}

// token returns the length of the first token, and whether that is space or a comment.
func token(data []byte) (n int, blank bool) {
	for _, pair := range [][2]string{{"--", "\n"}, {"/*", "*/"}, {"'", "'"}, {`"`, `"`}, {"`", "`"}, {"[", "]"}, {"\ufeff", ""}} {
		if rest, ok := bytes.CutPrefix(data, []byte(pair[0])); ok {
			_, rest, _ = bytes.Cut(rest, []byte(pair[1])) // without its end, it takes all
			return len(data) - len(rest), len(pair[0]) > 1
		}
	}
	for n < len(data) && isWordByte(data[n]) {
		n++
	}
	return max(n, 1), data[0] <= ' '
}

func isWordByte(c byte) bool {
	letter := 'a' <= c|0x20 && c|0x20 <= 'z'
	digit := '0' <= c && c <= '9'
	other := c == '_' || c >= 0x80
	return letter || digit || other
}
