package events

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Kind identifies the purpose of a queue, stream or keyspace. It is the first part of
// the name KIND/APP/NAME.
type Kind string

// The kinds of queues.
const (
	// KindAsync holds the asynchronous calls of a function.
	KindAsync Kind = "async"
	// KindQueue is a user-created queue.
	KindQueue Kind = "queue"
	// KindTrigger holds the events that a trigger received from its source.
	KindTrigger Kind = "trigger"
	// KindSend holds a function's outgoing destination records.
	KindSend Kind = "send"
	// KindRun holds the executions of a durable function that need an invocation. Failed ones are its dead letters.
	KindRun Kind = "run"
	// KindTimer holds the executions whose timer has fired.
	KindTimer Kind = "timer"
	// KindChain holds the calls from executions to other functions, and their results.
	KindChain Kind = "chain"
	// KindSchedule holds the schedules that are due. The keyspace of the same name holds all that an app's programs have made.
	KindSchedule Kind = "schedule"
)

// The kinds of streams. Bucket and table streams record changes to the items in the
// keyspace of the same name.
const (
	KindTopic  Kind = "topic"
	KindBus    Kind = "bus"
	KindStream Kind = "stream"
	KindBucket Kind = "bucket"
	KindTable  Kind = "table"
)

// The kinds of keyspaces that do not belong to a source.
const (
	// KindResult holds the results of asynchronous calls, by request ID.
	KindResult Kind = "result"
	// KindProgress holds what the handlers of asynchronous calls have reported, by request ID.
	KindProgress Kind = "progress"
	// KindAlias holds the ID of the call that stands for each duplicate from an outbox, by the duplicate's ID.
	KindAlias Kind = "alias"
	// KindMap holds what each map has reported of its run, by its group.
	KindMap Kind = "map"
	// KindLog holds the last log lines of the events and asynchronous calls that have failed for good.
	KindLog Kind = "log"
	// KindLastRun holds the position of each trigger that creates its own events, by its name.
	// For a schedule, that is the time of its last run.
	KindLastRun Kind = "lastrun"
	// KindMoved holds the keys of the rows that were last moved from an outbox, by its connection.
	KindMoved Kind = "moved"
	// KindUpload holds the parts of incomplete multipart uploads.
	KindUpload Kind = "upload"
	// KindCode holds the code that an app has uploaded but not yet deployed, by digest.
	KindCode Kind = "code"
	// KindIncident holds the incidents of the triggers and sources that use connections.
	KindIncident Kind = "incident"
	// KindExecution holds the executions of a durable function, with their names and histories.
	KindExecution Kind = "execution"
	// KindToken remembers the client tokens of an app's transactions on typed tables.
	KindToken Kind = "token"
	// KindOpen indexes the executions of an app that have not ended.
	KindOpen Kind = "open"
)

// Durable reports whether the kind's queues belong to package events/durable.
func (k Kind) Durable() bool { return k == KindRun || k == KindTimer || k == KindChain }

// Name returns KIND/APP/NAME. The name may be empty if an app has only one of the kind.
func Name(kind Kind, app, name string) string {
	return string(kind) + "/" + app + "/" + name
}

// Split is the inverse of Name. It drops any incarnation.
func Split(s string) (kind Kind, app, name string, err error) {
	k, rest, ok := strings.Cut(Plain(s), "/")
	app, name, ok2 := strings.Cut(rest, "/")
	incomplete := k == "" || app == ""
	if !ok || !ok2 || incomplete {
		return "", "", "", fmt.Errorf("name %q is not KIND/APP/NAME", s)
	}
	return Kind(k), app, name, nil
}

// ChainTo returns the queue for the calls that a function's executions make of a plain function. Each callee has a queue,
// because a node's places, the window and an async trigger's limits apply to a whole queue. callee is APP/NAME.
func ChainTo(app, function, callee string) string { return Name(KindChain, app, function+"/"+callee) }

// CutCallee divides the name that Split has returned for a durable function's queue. callee is empty unless the queue is one of ChainTo.
func CutCallee(name string) (function, callee string) {
	function, callee, _ = strings.Cut(name, "/")
	return function, callee
}

// HoldKey returns the key of a queue's version in the maps of a LeaseRequest. version is 0 if its messages call none.
func HoldKey(queue string, version uint64) string {
	if version == 0 {
		return queue
	}
	return queue + " " + strconv.FormatUint(version, 10)
}

// HoldsParts reports whether a keyspace holds the parts of one multipart upload.
func HoldsParts(keyspace string) bool {
	return strings.HasPrefix(keyspace, string(KindUpload)+"/") && strings.Count(keyspace, "/") > 2
}

// The message attributes that Covey interprets. All others are passed through.
const (
	// AttrRuns names the version that a message of a durable execution is expected to call, as APP/FUNCTION:NUMBER.
	AttrRuns = ReservedPrefix + "runs"
	// AttrQualifier is the version or alias that an asynchronous call names.
	AttrQualifier = ReservedPrefix + "qualifier"
	// AttrParent is the ID of the call whose successor the message is; see [Parent].
	AttrParent = ReservedPrefix + "parent"
	// AttrType is the kind of event, such as "ObjectCreated:Put" or a CloudEvent's type.
	AttrType = "type"
	// AttrSource identifies the event's producer, as a URI reference.
	AttrSource = "source"
	// AttrSubject is what the event is about within its source.
	AttrSubject = "subject"
	// AttrTrace is the W3C traceparent.
	AttrTrace = "trace"
	// AttrDepth counts the invocations that led to this event. It is used to stop
	// loops.
	AttrDepth = "depth"
	// AttrCaller is the token or function that sent it.
	AttrCaller = "caller"
)

// ReasonLost is the reason of a dead letter whose payload no node has.
const ReasonLost = "its payload is lost; see `covey cluster lost list`"

// KeyOrdered is the default message key in an ordered queue.
const KeyOrdered = "-"

const (
	// MaxInlineBody is the largest payload stored inline in a message or item. Larger
	// payloads go to the blob store.
	MaxInlineBody = 64 << 10
	// MaxTxnBytes limits an encoded transaction.
	MaxTxnBytes = 448 << 10
	// MaxGetBytes limits the encoded items of one read, so that they fit in a message between nodes.
	MaxGetBytes = 4 << 20
	// EntryOverhead is what each message or item adds to its app's storage besides its data.
	EntryOverhead = 128
	// DedupWindow is how long an Append's Dedup is remembered.
	DedupWindow = 10 * time.Minute
	// MaxDelay limits how long a sender can delay a message.
	MaxDelay = 366 * 24 * time.Hour
	// MaxVersionDelay replaces it for a call that names a version by number, which later deploys may delete.
	MaxVersionDelay = 7 * 24 * time.Hour
	// MaxWait limits how long one Lease or Read call waits.
	MaxWait = 30 * time.Second
)

// CommonPrefix returns a key up to and including the first delimiter after prefix, or "" if it has none.
func CommonPrefix(key, prefix, delimiter string) string {
	rest, ok := strings.CutPrefix(key, prefix)
	i := strings.Index(rest, delimiter)
	if !ok || delimiter == "" || i < 0 {
		return ""
	}
	return key[:len(prefix)+i+len(delimiter)]
}
