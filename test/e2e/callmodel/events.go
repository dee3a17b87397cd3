package callmodel

// MaxCalls is how many calls a [History] may have. The search takes exponential time in their number.
const MaxCalls = 6

// ID names a call of a history, from 1 to MaxCalls, or a request with a selector, from 1 to 31. 0 is none.
type ID uint8

// Run names one run of a handler within a history. 0 is none.
type Run uint16

// Status is a call's state.
type Status uint8

// The five documented states, after that of a call which does not exist.
const (
	Absent Status = iota
	Waiting
	Running
	Succeeded
	Failed
	Cancelled
)

// String returns the name that the API uses.
func (s Status) String() string {
	return [...]string{"absent", "waiting", "running", "succeeded", "failed", "cancelled"}[s]
}

// Counts has a number of calls for each [Status].
type Counts [Cancelled + 1]int

// Outcome is what a handler returns.
type Outcome uint8

// An Error is retried, and a FinalError is not.
const (
	Success Outcome = iota + 1
	Error
	FinalError
)

// String returns the outcome's name.
func (o Outcome) String() string { return [...]string{"none", "success", "error", "final"}[o] }

// Options are those of a call that the rules depend on.
type Options struct {
	Group, OrderKey, Dedup, Unique, After string
	Replace                               bool
	// Parked means that the call's delay outlasts the history.
	Parked bool
}

// An Event is a request with its answer, or a sign of life from a handler.
type Event interface {
	// apply returns the states that may follow s. Unless the request was answered, it ignores the answer's fields.
	apply(s state, answered bool) []state
	// concerns reports whether apply depends on how far a call has got.
	concerns(id ID, o *Options) bool
}

// Submit submits a call, or repeats that request. Got is the ID in the answer.
type Submit struct {
	Call ID
	*Options
	Got       ID
	Duplicate bool
	// More means that the request has a further call.
	More bool
}

// Cancel cancels a call by its ID.
type Cancel struct {
	Call ID
	Got  bool
}

// Selection is the first half of a request that cancels or redrives a call, or else a group.
type Selection struct {
	Request ID
	Redrive bool
	Call    ID
	Group   string
}

// Affect is the second half of that request. Got is the number of calls in the answer.
type Affect struct {
	Selection
	Got int
}

// Read is a call's status. Result is the run whose response or error it shows, if the call has ended.
type Read struct {
	Call       ID
	Status     Status
	Cancelling bool
	ReplacedBy ID
	Result     Run
}

// Count is a group's counts.
type Count struct {
	Group string
	Got   Counts
}

// Begin says that a handler has begun. Faulty means that its node was frozen or killed during the history.
type Begin struct {
	Call   ID
	Run    Run
	Faulty bool
	// Followed is what the handler has learnt of the group that its call follows.
	Followed Counts
}

// Return says that a handler is about to return.
type Return struct {
	Begin
	Outcome Outcome
}

func (e Submit) concerns(_ ID, o *Options) bool {
	return e.Replace && o.Dedup == e.Dedup || shared(e.Unique, o.Unique)
}

func (e Cancel) concerns(id ID, _ *Options) bool { return id == e.Call }
func (e Selection) concerns(id ID, o *Options) bool {
	return id == e.Call || e.Call == 0 && o.Group == e.Group
}
func (e Read) concerns(id ID, _ *Options) bool  { return id == e.Call }
func (e Count) concerns(_ ID, o *Options) bool  { return o.Group == e.Group }
func (e Begin) concerns(id ID, _ *Options) bool { return id == e.Call }

// set is a set of IDs.
type set uint32

func (s set) has(id ID) bool { return s&(1<<id) != 0 }
func (s *set) add(id ID)     { *s |= 1 << id }
func (s *set) remove(id ID)  { *s &^= 1 << id }

// shared reports whether two calls have a key or a name in common.
func shared(a, b string) bool { return a != "" && a == b }
