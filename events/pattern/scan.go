package pattern

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"
)

// The functions in this file scan JSON that is known to be valid. They always advance,
// so they terminate on invalid input too.

// value is a JSON string, number, boolean or null in an event.
type value struct {
	str  []byte // the decoded string
	lit  []byte // the raw text of any other value
	text bool   // str is valid
}

func (v value) number() bool {
	return len(v.lit) > 0 && (v.lit[0] == '-' || '0' <= v.lit[0] && v.lit[0] <= '9')
}

// skipSpace returns the offset of the first non-whitespace byte at or after i.
func skipSpace(data []byte, i int) int {
	for i < len(data) && (data[i] == ' ' || data[i] == '\n' || data[i] == '\t' || data[i] == '\r') {
		i++
	}
	return i
}

// next returns the offset of the next member, element or closing bracket.
func next(data []byte, i int) int {
	i = skipSpace(data, i)
	if i < len(data) && data[i] == ',' {
		i = skipSpace(data, i+1)
	}
	return i
}

// quoted returns the end offset of the string at data[i] and whether it contains
// escapes.
func quoted(data []byte, i int) (end int, escaped bool) {
	for i++; i < len(data); i++ {
		switch data[i] {
		case '"':
			return i + 1, escaped
		case '\\':
			escaped = true
			i++
		}
	}
	return len(data), escaped
}

// text decodes the string at data[i]. It allocates only for escapes or invalid UTF-8.
func text(data []byte, i int) (s []byte, end int) {
	end, escaped := quoted(data, i)
	raw := data[i:end]
	if len(raw) < 2 {
		return nil, end
	}
	if !escaped && utf8.Valid(raw) {
		return raw[1 : len(raw)-1], end
	}
	var decoded string
	if json.Unmarshal(raw, &decoded) != nil {
		return nil, end
	}
	return []byte(decoded), end
}

// read returns the value at data[i], which is neither an object nor an array.
func read(data []byte, i int) (v value, end int) {
	if data[i] == '"' {
		s, end := text(data, i)
		return value{str: s, text: true}, end
	}
	end = skip(data, i)
	return value{lit: data[i:end]}, end
}

// skip returns the end offset of the value at data[i].
func skip(data []byte, i int) int {
	if i >= len(data) {
		return len(data)
	}
	switch data[i] {
	case '"':
		end, _ := quoted(data, i)
		return end
	case '{', '[':
		return skipNested(data, i)
	}
	if n := bytes.IndexAny(data[i+1:], ",]} \n\t\r"); n >= 0 {
		return i + 1 + n
	}
	return len(data)
}

func skipNested(data []byte, i int) int {
	for open := 0; i < len(data); i++ {
		switch data[i] {
		case '"':
			end, _ := quoted(data, i)
			i = end - 1
		case '{', '[':
			open++
		case '}', ']':
			open--
			if open == 0 {
				return i + 1
			}
		}
	}
	return len(data)
}
