// Package runtimeinfo holds the table of runtimes, which says what is true of each. Other packages
// ask for a trait instead of comparing a name, so a new runtime behaves well without changes there.
//
// The package neither starts a runtime, nor knows whether a node has it. See executor/runtimes.
package runtimeinfo

// Traits describes a runtime. The zero value of each field is the plainest case: an archive
// with a handler, which gets one call at a time.
type Traits struct {
	// Name is the value of the setting runtime.
	Name string
	// Code is the form in which functions are deployed.
	Code Code
	// Host names the function through which a node starts instances, as
	// FOLDER.FUNCTION; `make generate` links it into the binary. With a Language, the function
	// returns an interpreter.Host. Otherwise it takes no arguments, serves the instance and ends
	// the process. Host is empty if Code is Binary or Site.
	Host string

	// Language is set if the runtime loads handlers into an interpreter. It then equals Name,
	// because nodes report their interpreters' versions by runtime.
	Language string
	// Needs tells an operator what to install for Language.
	Needs string
	// Native means that the runtime executes the function's files as programs of the machine. They
	// may be in any language, so any managed runtime can be their base.
	Native bool
	// Command means that a function names a command, rather than a handler.
	Command bool
	// Images means that a function can be a container image.
	Images bool
	// Prepares means that the runtime can precompile code before the first start.
	Prepares bool

	// WebServer means that an instance is an HTTP server. Calls go straight to its socket, and
	// it does not tell the node about their progress.
	WebServer bool
	// HostsEvents means that only a route's requests go to the web server. The runtime's host gets all other
	// calls, and is told which variables are the function's own.
	HostsEvents bool
	// ClientHeader names a request header in which the server expects the client's address, or is empty. The server
	// trusts all headers that start with the same word, so a client cannot send those.
	ClientHeader string
	// QuickRequests means that a request should end within seconds, although the timeout is long enough for events. So
	// a request waits only briefly for a slot, and a node keeps at most one blocked instance running.
	QuickRequests bool
	// Compresses means that the node compresses the server's responses, as the front end of its own platform would.
	Compresses bool
	// HoldsLeases means that each instance keeps leases on data alive, and hands the data over when it stops.
	HoldsLeases bool
	// BuildScript means that the package is a project's folder after its npm script build has run.
	BuildScript bool
	// Inspected means that only the code knows its triggers, so a deploy first asks an instance to describe it.
	Inspected bool
	// EventRecords means that the runtime's host converts events itself, from the form in package eventrecord.
	EventRecords bool
	// CachesDatabases means that the database files of an instance are only copies.
	CachesDatabases bool
	// Stdio means that the command runs once for each call, with the payload on its standard input.
	Stdio bool
	// LambdaAPI means that functions are written for AWS Lambda. They expect its events, its
	// syntax of handlers and its layout of packages.
	LambdaAPI bool
	// AnyHandler means that the host loads a handler of any language, which only the package shows. DefaultHandler
	// is the one that it tries if the function names none.
	AnyHandler     bool
	DefaultHandler string
	// ReportLines means that the log has lines at the start and the end of each call, with its duration and memory.
	ReportLines bool

	// Sharing says whether calls share an instance, unless the function sets a concurrency.
	Sharing Sharing
	// Preloads means that the runtime can import a Python handler once, and then fork its workers.
	Preloads bool
	// LargePayloads means that a handler can read an asynchronous call's payload from a file, whatever its size.
	LargePayloads bool
	// Cancels means that a handler learns of its timeout and can return, so that its process need not be killed.
	Cancels bool
	// StrictResults means that the runtime can refuse a result that its JSON would silently empty. New versions ask for that.
	StrictResults bool
	// ExactValues means that the runtime and its SDK can keep each value's type, or refuse the value. New versions ask for that.
	ExactValues bool
	// SlowStart means that typical programs, such as web frameworks and the JVM, were not
	// written with cold starts in mind.
	SlowStart bool
}

// Code is the form of a function's code.
type Code int

const (
	// Archive is a zip of files, which may have dependencies and layers.
	Archive Code = iota
	// Binary is a static Go program. The node executes it directly, without a runtime process.
	Binary
	// Module is a zip with a compiled module for any platform. Starts wait until the node has
	// compiled it to machine code.
	Module
	// Site is a zip whose files routes serve. It never has an instance, so every node can have it.
	// Replicas use this trait when they apply a deploy, and older builds know only one such runtime.
	Site
)

// Sharing is a runtime's default for concurrent calls.
type Sharing int

const (
	// Unshared gives each call an instance to itself.
	Unshared Sharing = iota
	// Shared is for programs that are concurrent by nature.
	Shared
	// InstanceDecides shares an instance, unless that asks for one call at a time. Node.js does so for a plain
	// handler, but not for a Workers module.
	InstanceDecides
)

// Interpreted reports whether the runtime loads handlers into the interpreter of one language.
func (t Traits) Interpreted() bool { return t.Language != "" }

// BuiltIn reports whether the covey binary itself is the runtime's process, as `covey host-runtime NAME`.
func (t Traits) BuiltIn() bool { return t.Host != "" && !t.Interpreted() }

// SelfContained reports whether the code is compiled into one file, and so uses no interpreter,
// layers or installed packages.
func (t Traits) SelfContained() bool { return t.Code == Binary || t.Code == Module }

// MayUse reports whether functions may contain code of an interpreted language.
func (t Traits) MayUse(language string) bool {
	if t.Interpreted() {
		return t.Language == language
	}
	return !t.SelfContained()
}

// NativeCommand reports whether the function's own command starts a program of the machine.
// The runtime cannot know which interpreter that is, nor pass flags to it.
func (t Traits) NativeCommand() bool { return t.Native && t.Command }

// ProcessPerCall reports whether each call starts a process, so that none of the function's code runs between calls.
func (t Traits) ProcessPerCall() bool { return t.Native && t.Stdio }

// OrdinaryProgram reports whether the command is a program that could also run without Covey,
// as it would in its project's folder.
func (t Traits) OrdinaryProgram() bool { return t.NativeCommand() && (t.WebServer || t.Stdio) }
