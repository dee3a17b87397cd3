package plugins

import (
	"bytes"
	"cmp"
	"encoding/json"
	"regexp"
	"strings"
	"time"
)

// LogLine is one line that a function wrote.
type LogLine struct {
	Time time.Time
	// Level is "trace", "debug", "info", "warn" or "error"; "" for a line that states none.
	Level   string
	Message string
	// RequestID is the invocation that wrote the line, if the line identifies it.
	RequestID string
	// Fields holds the remaining fields as a JSON object, or nil.
	Fields json.RawMessage
}

// textLevel matches the start of a line in hclog's text format, or of log.Print("[WARN] …").
var textLevel = regexp.MustCompile(`^(?:\d{4}[-/]\S+ (?:\d\d:\S+ )?)?\[(TRACE|DEBUG|INFO|WARN|ERROR)\] +`)

// ParseLogLine parses one line of an instance's output. It knows hclog's formats, and finds the level in
// those of the usual loggers. Any other line becomes the Message. now is the time of a line that has no JSON timestamp.
func ParseLogLine(line []byte, now time.Time) LogLine {
	if tagged, ok := bytes.CutPrefix(line, []byte{tagStart}); ok {
		if id, rest, ok := bytes.Cut(tagged, []byte{tagEnd}); ok {
			l := parseUntagged(rest, now)
			l.RequestID = cmp.Or(l.RequestID, string(id))
			return l
		}
	}
	return parseUntagged(line, now)
}

// tagStart and tagEnd enclose a request ID at the start of a line. See frame/DESIGN.md.
const tagStart, tagEnd = 0x1e, 0x1f

func parseUntagged(line []byte, now time.Time) LogLine {
	line = bytes.TrimRight(line, "\r\n")
	plain := LogLine{Time: now, Message: string(line)}
	if len(line) == 0 || line[0] != '{' {
		if m := textLevel.FindStringSubmatch(plain.Message); m != nil {
			plain.Level = strings.ToLower(m[1])
			plain.Message = plain.Message[len(m[0]):]
		} else {
			plain.Level = levelInText(plain.Message)
		}
		return plain
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(line, &fields); err != nil {
		plain.Level = levelInFragment(line)
		return plain
	}
	l := LogLine{Time: plain.Time}
	if !take(fields, "@message", &l.Message) {
		return parseForeign(plain, fields)
	}
	take(fields, "@level", &l.Level)
	take(fields, "request_id", &l.RequestID)
	var stamp string
	if take(fields, "@timestamp", &stamp) {
		if t, err := time.Parse(time.RFC3339Nano, stamp); err == nil {
			l.Time = t
		}
	}
	l.Fields = encodeFields(fields)
	return l
}

// parseForeign reads the JSON of another logger. Without a level it may be any data, and stays as it is.
func parseForeign(l LogLine, fields map[string]json.RawMessage) LogLine {
	l.Level = takeLevel(fields)
	if l.Level == "" {
		return l
	}
	for _, key := range []string{"msg", "message", "event", "Message", "@m", "@mt"} {
		if take(fields, key, &l.Message) {
			if len(fields) == 1 { // as workerd wraps each plain line
				delete(fields, "timestamp")
			}
			l.Fields = encodeFields(fields)
			break
		}
	}
	return l
}

func encodeFields(fields map[string]json.RawMessage) json.RawMessage {
	if len(fields) == 0 {
		return nil
	}
	object, _ := json.Marshal(fields) // they were just decoded
	return object
}

// take moves a string field out of fields and reports whether it was there.
func take(fields map[string]json.RawMessage, key string, to *string) bool {
	raw, ok := fields[key]
	if !ok || json.Unmarshal(raw, to) != nil {
		return false
	}
	delete(fields, key)
	return true
}
