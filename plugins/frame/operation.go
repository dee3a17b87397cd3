package frame

// Host call operations. A name refers to the function's own app, unless it is followed by
// @APP. The node checks each call against the function's permissions.
//
// In a typed table, KEY is a JSON object with the key's attributes, or the bare value if there is no sort key.
// The value is the item as a JSON object. Such a table has no revisions, times to live or prefixes.
//
// An operation's meaning never changes; an incompatible change needs a new name.
// Options may be added, and a node keeps an unknown one as the user's attribute, after the prefix
// "sender-". An unknown operation fails with [ErrorUnknownOperation], so that the function can fall back.
const (
	// OpInvoke calls the function Target, which may have a ":qualifier". The body,
	// content type and attributes are passed through in both directions. A status of 300
	// or more is an error of a type such as "HTTP404", whose message is the start of the body.
	OpInvoke = "invoke"
	// OpSubmit is an asynchronous, durable OpInvoke. It accepts OptionKey, OptionDedup, OptionDelay,
	// OptionGroup, OptionNoGroup, OptionPriority and OptionReplace, and returns OptionID and OptionDuplicate.
	OpSubmit = "submit"
	// OpSubmitAll submits up to 256 calls of the function Target at once. The body and the reply are the JSON
	// of the HTTP API's submissions, and the body may be packed as there. The node chooses the request's key
	// and the calls' IDs if they are missing, and the reply lists the IDs as "ids", with "" for a refused call.
	OpSubmitAll = "submit-all"
	// OpSchedule creates or replaces a schedule of the function Target. The body and the reply are the HTTP API's JSON.
	OpSchedule = "schedule"
	// OpUnschedule deletes that function's schedule with OptionKey. It fails with [ErrorNotFound] if there is none.
	OpUnschedule = "unschedule"
	// OpListSchedules returns a page of that function's schedules, as the HTTP API's JSON. It accepts OptionAfter and OptionMax.
	OpListSchedules = "list-schedules"
	// OpProgress puts its body, which is JSON of up to [MaxProgress] bytes, in the status of the running call.
	// It has no Target, and no effect in a call without a status.
	OpProgress = "progress"
	// OpStatus returns the status of the submitted call whose ID is Target, as the HTTP API's JSON. With
	// OptionWait, it first waits for the call to end. This and the next seven operations accept OptionApp.
	OpStatus = "status"
	// OpResult returns the response of such a call. It fails with [ErrorConflict] unless the call has succeeded.
	OpResult = "result"
	// OpCancel cancels such a call. It fails with [ErrorNotFound] if the call has ended.
	OpCancel = "cancel"
	// OpGroup returns the counts of the group Target, as the HTTP API's JSON. With OptionWait, it first
	// waits until none of the group's calls waits or runs.
	OpGroup = "group"
	// OpListCalls, OpCancelCalls, OpRedriveCalls and OpDeleteCalls have no Target. Their body is a selector, and it and the
	// reply are the HTTP API's JSON. OpListCalls accepts OptionAfter and OptionMax.
	OpListCalls    = "list-calls"
	OpCancelCalls  = "cancel-calls"
	OpRedriveCalls = "redrive-calls"
	OpDeleteCalls  = "delete-calls"
	// OpSend publishes an event, with its attributes, to "queue/NAME", "topic/NAME",
	// "bus/NAME" or "stream/NAME". It accepts OptionKey, OptionDedup and, for queues,
	// OptionDelay, OptionGroup, OptionNoGroup, OptionPriority and OptionReplace. It returns OptionID and OptionPosition.
	OpSend = "send"
	// OpGet reads "table/NAME/KEY" or "bucket/NAME/KEY". It accepts OptionStrict and, for objects,
	// OptionOffset and OptionLength. It returns the value as the body, along with
	// OptionRevision, OptionModified, OptionSize and any object metadata.
	OpGet = "get"
	// OpPut writes an item and returns its OptionRevision. It accepts OptionRevision as
	// a condition and, for tables, OptionTTL. Other attributes become object metadata.
	OpPut = "put"
	// OpDelete removes an item if it exists. It accepts OptionRevision as a condition.
	OpDelete = "delete"
	// OpList returns a JSON [ItemPage] for "table/NAME/PREFIX" or "bucket/NAME/PREFIX".
	// It accepts OptionAfter and OptionMax.
	OpList = "list"
	// OpUpload stores part OptionPart of the object "bucket/NAME/KEY", and returns
	// OptionUpload. The first part starts the upload and carries the metadata. All parts have
	// [PartSize] bytes, except for the last, which an OpPut with both options sends.
	OpUpload = "upload"
	// OpAbort discards the parts of OptionUpload.
	OpAbort = "abort"
)

// AttributeGroup names the group of a call that has one. A version gets it only if what it submits inherits that group.
const AttributeGroup = "covey-group"

// PartSize is how many bytes of a large object the SDKs transfer per host call.
const PartSize = 5 << 20

// MaxProgress limits the body of [OpProgress], in bytes.
const MaxProgress = 4 << 10

// OptionPrefix marks the attributes reserved for the operation. Other attributes belong
// to the user and stay with the call, event or object.
const OptionPrefix = "covey-"

// Host call options and result metadata. Numbers are decimal and times are Unix
// milliseconds.
const (
	// OptionTrace is a W3C traceparent. Every operation accepts it.
	OptionTrace = "covey-trace"
	// OptionKey orders the calls or events that share a key.
	OptionKey = "covey-key"
	// OptionDedup drops further calls or events with the same id for ten minutes.
	OptionDedup = "covey-dedup"
	// OptionDelay delays a message's delivery, in milliseconds. It defaults to the
	// queue's delay.
	OptionDelay = "covey-delay"
	// OptionGroup says whose work a call or a message is. The groups of a queue take turns.
	OptionGroup = "covey-group"
	// OptionNoGroup, if "true", keeps a call or a message from inheriting the group of the running call.
	OptionNoGroup = "covey-no-group"
	// OptionPriority is "high", "normal" or "low".
	OptionPriority = "covey-priority"
	// OptionReplace, if "true", replaces the waiting call or message with the same OptionDedup.
	OptionReplace = "covey-replace"
	// OptionUnique makes a call a duplicate while another with this key waits or runs.
	OptionUnique = "covey-unique"
	// OptionDuplicate is "true" if an earlier call has the same OptionDedup or OptionUnique. OptionID is then that call's.
	OptionDuplicate = "covey-duplicate"
	// OptionWait is how long the operation may wait, in milliseconds. The node waits for at most 30 seconds.
	OptionWait = "covey-wait"
	// OptionApp names the app of the calls, if that is not the function's own.
	OptionApp = "covey-app"
	// OptionID is the id of an accepted call or event.
	OptionID = "covey-id"
	// OptionPosition is an event's position in its queue or stream.
	OptionPosition = "covey-position"
	// OptionRevision is an item's revision, which increases with each write. As a
	// condition it must match; 0 means that the item must not exist.
	OptionRevision = "covey-revision"
	// OptionModified is when an item was written.
	OptionModified = "covey-modified"
	// OptionSize is the size of a whole object.
	OptionSize = "covey-size"
	// OptionTTL is an item's time to live, in milliseconds, or 0 for no expiry. It defaults to the table's.
	OptionTTL = "covey-ttl"
	// OptionStrict, if "true", makes a missing table or bucket [ErrorInvalid], so that [ErrorNotFound] means a missing item.
	OptionStrict = "covey-strict"
	// OptionOffset and OptionLength select a byte range of an object.
	OptionOffset = "covey-offset"
	OptionLength = "covey-length"
	// OptionAfter starts a listing after this key, or a call after this group. OptionMax limits the number of
	// items.
	OptionAfter = "covey-after"
	OptionMax   = "covey-max"
	// OptionUpload identifies an upload. OptionPart numbers its parts from 1 to 10,000.
	OptionUpload = "covey-upload"
	OptionPart   = "covey-part"
)

// Host call error types that a function can handle. They have [KindPlatform].
const (
	// ErrorUnknownOperation means that the node is too old.
	ErrorUnknownOperation = "UnknownOperation"
	// ErrorInvalid means that the request is malformed. Retrying will not help.
	ErrorInvalid = "InvalidRequest"
	// ErrorNotFound means that there is no such function, source or item.
	ErrorNotFound = "NotFound"
	// ErrorDenied means that the function lacks a permission, which the message names.
	ErrorDenied = "AccessDenied"
	// ErrorConflict means that an item's revision does not match the condition.
	ErrorConflict = "Conflict"
	// ErrorTooLarge means that a payload exceeds its limit.
	ErrorTooLarge = "TooLarge"
	// ErrorQuota means that a write would exceed the app's storage quota.
	ErrorQuota = "QuotaExceeded"
	// ErrorOutcomeUnknown means that the operation may or may not have taken effect.
	ErrorOutcomeUnknown = "OutcomeUnknown"
)

// ItemPage is the result of OpList.
type ItemPage struct {
	Items []PageItem `json:"items"`
	// Next is OptionAfter for the next page; empty on the last one.
	Next string `json:"next,omitempty"`
}

// PageItem is an entry in an ItemPage. Value is set only for tables.
type PageItem struct {
	Key      string `json:"key"`
	Revision uint64 `json:"revision"`
	Modified int64  `json:"modified"`
	Size     int64  `json:"size"`
	Value    []byte `json:"value,omitempty"`
}
