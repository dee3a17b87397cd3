package frame

import "time"

// Setup is the body of a SETUP frame. It assigns a function and its limits to a waiting
// runtime process.
type Setup struct {
	App, Function string
	Version       uint64
	// Handler is the entry point within Code. Its syntax and default depend on the
	// runtime.
	Handler string
	// Code is the read-only code directory, as the process sees it.
	Code string
	// Cache is a directory for artifacts derived from Code. It is writable only while
	// Preparing, and is "" if nothing was prepared.
	Cache string
	// Memory is the instance's limit in bytes, zero for none.
	Memory uint64
	// Timeout is the maximum duration of a call.
	Timeout time.Duration
	// Concurrency is the maximum number of concurrent calls, at least 1.
	Concurrency uint32
	// Preparing tells the process to fill Cache and exit with status 0, without sending
	// READY.
	Preparing bool
	// Env is the function's whole environment.
	Env Attributes
}

var _ Appender = (*Setup)(nil)

// AppendTo appends the encoded message.
func (m *Setup) AppendTo(b []byte) []byte {
	b = AppendString(b, m.App)
	b = AppendString(b, m.Function)
	b = AppendUint(b, m.Version)
	b = AppendString(b, m.Handler)
	b = AppendString(b, m.Code)
	b = AppendString(b, m.Cache)
	b = AppendUint(b, m.Memory)
	b = AppendDuration(b, m.Timeout)
	b = AppendUint(b, uint64(m.Concurrency))
	preparing := uint64(0)
	if m.Preparing {
		preparing = 1
	}
	b = AppendUint(b, preparing)
	return AppendAttributes(b, m.Env)
}

// Parse decodes body into m.
func (m *Setup) Parse(body []byte) error {
	d := NewDecoder(body)
	m.App = d.String()
	m.Function = d.String()
	m.Version = d.Uint()
	m.Handler = d.String()
	m.Code = d.String()
	m.Cache = d.String()
	m.Memory = d.Uint()
	m.Timeout = d.Duration()
	m.Concurrency = max(d.uint32(), 1)
	m.Preparing = d.Uint() != 0
	m.Env = d.Attributes()
	return d.Err()
}
