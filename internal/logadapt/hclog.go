// Package logadapt routes hclog and standard library logging into zerolog, so that the
// process has one log format. The zerolog.Logger determines the level.
package logadapt

import (
	"fmt"
	"io"
	"log"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/rs/zerolog"
	"golang.org/x/time/rate"
)

// HCLog adapts a zerolog.Logger to hclog.Logger. Create one with NewHCLog. It is safe
// for concurrent use.
type HCLog struct {
	base zerolog.Logger // without implied fields
	out  zerolog.Logger // with implied fields
	name string
	args []any
	damp *repeatFilter // shared by everything derived from one NewHCLog
}

var _ hclog.Logger = (*HCLog)(nil)

// NewHCLog returns a logger that adds the field library=name. A message that repeats
// for the same peer is logged three times, then once every thirty seconds.
func NewHCLog(base zerolog.Logger, name string) *HCLog {
	return build(base, name, nil, &repeatFilter{})
}

func build(base zerolog.Logger, name string, args []any, damp *repeatFilter) *HCLog {
	ctx := base.With()
	if name != "" {
		ctx = ctx.Str("library", name)
	}
	return &HCLog{base: base, out: ctx.Fields(fields(args)).Logger(), name: name, args: args, damp: damp}
}

// Log implements hclog.Logger.
func (l *HCLog) Log(level hclog.Level, msg string, args ...any) {
	// Raft warns about every first election, although no leader has been lost.
	if msg == "heartbeat timeout reached, starting election" && len(args) > 1 && fmt.Sprint(args[1]) == "" {
		level = hclog.Info
	}
	if !l.enabled(level) || !l.damp.allow(msg, args) {
		return
	}
	event := l.out.WithLevel(toZero(level))
	if event == nil {
		return
	}
	event.Fields(fields(args)).Msg(msg)
}

// Trace implements hclog.Logger.
func (l *HCLog) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }

// Debug implements hclog.Logger.
func (l *HCLog) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }

// Info implements hclog.Logger.
func (l *HCLog) Info(msg string, args ...any) { l.Log(hclog.Info, msg, args...) }

// Warn implements hclog.Logger.
func (l *HCLog) Warn(msg string, args ...any) { l.Log(hclog.Warn, msg, args...) }

// Error implements hclog.Logger.
func (l *HCLog) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l *HCLog) enabled(level hclog.Level) bool {
	zero := toZero(level)
	return zero >= l.out.GetLevel() && zero >= zerolog.GlobalLevel()
}

// IsTrace implements hclog.Logger.
func (l *HCLog) IsTrace() bool { return l.enabled(hclog.Trace) }

// IsDebug implements hclog.Logger.
func (l *HCLog) IsDebug() bool { return l.enabled(hclog.Debug) }

// IsInfo implements hclog.Logger.
func (l *HCLog) IsInfo() bool { return l.enabled(hclog.Info) }

// IsWarn implements hclog.Logger.
func (l *HCLog) IsWarn() bool { return l.enabled(hclog.Warn) }

// IsError implements hclog.Logger.
func (l *HCLog) IsError() bool { return l.enabled(hclog.Error) }

// ImpliedArgs implements hclog.Logger.
func (l *HCLog) ImpliedArgs() []any { return l.args }

// With implements hclog.Logger.
func (l *HCLog) With(args ...any) hclog.Logger {
	return build(l.base, l.name, append(l.args[:len(l.args):len(l.args)], args...), l.damp)
}

// Name implements hclog.Logger.
func (l *HCLog) Name() string { return l.name }

// Named implements hclog.Logger: names are joined by a dot.
func (l *HCLog) Named(name string) hclog.Logger {
	if l.name != "" {
		name = l.name + "." + name
	}
	return build(l.base, name, l.args, l.damp)
}

// ResetNamed implements hclog.Logger.
func (l *HCLog) ResetNamed(name string) hclog.Logger { return build(l.base, name, l.args, l.damp) }

// SetLevel implements hclog.Logger. It does nothing, because the daemon sets the level.
func (l *HCLog) SetLevel(hclog.Level) {}

// GetLevel implements hclog.Logger.
func (l *HCLog) GetLevel() hclog.Level { return toHCLog(l.out.GetLevel()) }

// StandardLogger implements hclog.Logger.
func (l *HCLog) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return log.New(l.StandardWriter(nil), "", 0)
}

// StandardWriter implements hclog.Logger. Levels are always inferred.
func (l *HCLog) StandardWriter(*hclog.StandardLoggerOptions) io.Writer {
	return &lineWriter{out: l.out}
}

// fields converts hclog's alternating keys and values to a map. It renames "error" to
// "err" to match the rest of the daemon.
func fields(args []any) map[string]any {
	if len(args) == 0 {
		return nil
	}
	m := make(map[string]any, (len(args)+1)/2)
	if len(args)%2 != 0 {
		m["extra"] = render(args[len(args)-1])
		args = args[:len(args)-1]
	}
	for i := 0; i < len(args); i += 2 {
		key, ok := args[i].(string)
		if !ok {
			key = fmt.Sprint(args[i])
		}
		key = strings.ReplaceAll(key, "-", "_")
		switch key {
		case "error":
			key = "err"
		case "level", "time", "message", "node", "component", "group":
			key = "library_" + key // every line has these, and collectors reject duplicates
		}
		m[key] = render(args[i+1])
	}
	return m
}

// render converts lazy formats, errors and Stringers to text, so that they are readable
// in JSON.
func render(v any) any {
	switch v := v.(type) {
	case hclog.Format:
		if len(v) == 0 {
			return ""
		}
		return fmt.Sprintf(fmt.Sprint(v[0]), v[1:]...)
	case error:
		return v.Error()
	case time.Duration:
		return v.String()
	case fmt.Stringer:
		return v.String()
	default:
		return v
	}
}

func toZero(level hclog.Level) zerolog.Level {
	switch level {
	case hclog.Trace:
		return zerolog.TraceLevel
	case hclog.Debug:
		return zerolog.DebugLevel
	case hclog.Warn:
		return zerolog.WarnLevel
	case hclog.Error:
		return zerolog.ErrorLevel
	case hclog.Off:
		return zerolog.Disabled
	default:
		return zerolog.InfoLevel
	}
}

func toHCLog(level zerolog.Level) hclog.Level {
	switch level {
	case zerolog.TraceLevel:
		return hclog.Trace
	case zerolog.DebugLevel:
		return hclog.Debug
	case zerolog.WarnLevel:
		return hclog.Warn
	case zerolog.ErrorLevel, zerolog.FatalLevel, zerolog.PanicLevel:
		return hclog.Error
	case zerolog.Disabled:
		return hclog.Off
	default:
		return hclog.Info
	}
}

const (
	// The first dampFirst repeats of a message are logged, then one per dampEvery, so
	// that a dead peer is not logged on every retry.
	dampFirst = 3
	dampEvery = 30 * time.Second
	// dampKinds limits the distinct messages tracked. The filter resets when it is
	// reached.
	dampKinds = 1024
)

// repeatFilter rate-limits repeated messages. It is safe for concurrent use.
type repeatFilter struct {
	mu    sync.Mutex
	kinds map[string]*rate.Sometimes // keyed by message and peer; guarded by mu
}

// allow reports whether a message should be logged.
func (f *repeatFilter) allow(msg string, args []any) bool {
	kind := msg
	for i := 0; i+1 < len(args); i += 2 {
		if args[i] == "peer" || args[i] == "id" {
			kind += " " + fmt.Sprint(render(args[i+1]))
		}
	}
	f.mu.Lock()
	if len(f.kinds) >= dampKinds {
		f.kinds = nil
	}
	if f.kinds == nil {
		f.kinds = map[string]*rate.Sometimes{}
	}
	s := f.kinds[kind]
	if s == nil {
		s = &rate.Sometimes{First: dampFirst, Interval: dampEvery}
		f.kinds[kind] = s
	}
	f.mu.Unlock()
	pass := false
	s.Do(func() { pass = true })
	return pass
}
