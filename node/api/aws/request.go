package aws

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/auth"
)

// Request is an authenticated request for one operation.
type Request struct {
	// HTTP's body has already been read into Body.
	HTTP          *http.Request
	Body          []byte
	ID, Operation string
	Caller        auth.Principal
	Log           zerolog.Logger

	warning string // see Warnf
	service *Service
	source  state.SourceKey // the last one that the request named
	forward func() (served bool, err error)
}

// errForwarded ends an operation that a voter has served.
var errForwarded = errors.New("the request was forwarded")

// NeedVoter is for an operation that is about to change the cluster's state, and has changed nothing
// yet. If it returns an error, the operation must return that: a voter may have served the request instead.
func (r *Request) NeedVoter() error {
	served, err := r.forward()
	if served {
		return errForwarded
	}
	return err
}

// Warnf reports that a request succeeds, but does less than its caller may expect. AWS's responses have no field for
// that, so the text goes into a header, and into the log of the calling function or else the node's. The last one counts.
func (r *Request) Warnf(format string, args ...any) { r.warning = fmt.Sprintf(format, args...) }

// App returns the app that the account in an ARN or a queue URL stands for. No account, or
// any account number, means the caller's own app. Anything else is an app's name.
func App(caller auth.Principal, account string) state.AppName {
	if account != "" && !arn.IsAccount(account) {
		return state.AppName(account)
	}
	return cmp.Or(caller.App, state.DefaultApp)
}

// Source authorizes the operation on a source, which need not exist, and returns its key.
func (r *Request) Source(kind state.SourceKind, account, name string) (state.SourceKey, error) {
	key := state.SourceKey{Kind: kind, App: App(r.Caller, account), Name: name}
	r.source = key
	return key, r.May(r.Needs(), key)
}

// Needs returns the operation's entry in [Service.Needs].
func (r *Request) Needs() permission.Action { return r.service.Needs[r.Operation] }

// May authorizes an action on a source. A caller other than a function needs the invoke scope.
func (r *Request) May(action permission.Action, key state.SourceKey) error {
	return r.Caller.May(auth.Invoke, permission.Request{Kind: string(key.Kind), App: string(key.App), Name: key.Name, Action: action})
}

// SourceByARN is like Source for a name, or an ARN whose resource is prefix and a name.
func (r *Request) SourceByARN(kind state.SourceKind, prefix, text string) (state.SourceKey, error) {
	key, err := r.ParseSource(kind, prefix, text)
	if err != nil {
		return key, err
	}
	return key, r.May(r.Needs(), key)
}

// ParseSource is like SourceByARN, but leaves it to the operation to authorize each item.
func (r *Request) ParseSource(kind state.SourceKind, prefix, text string) (state.SourceKey, error) {
	account := ""
	name := text
	if text == "" || strings.Contains(text, ":") {
		var resource string
		var isARN, found bool
		account, resource, isARN = arn.Parse(text, r.service.Name)
		name, found = strings.CutPrefix(resource, prefix)
		if !isARN || !found {
			return state.SourceKey{}, r.service.Invalid.New("%.200q is not a %s; expected %s.", text, kind, arn.New(r.service.Name, prefix+"NAME"))
		}
	}
	r.source = state.SourceKey{Kind: kind, App: App(r.Caller, account), Name: name}
	return r.source, nil
}

// Attributes returns the initial attributes of an event that the caller sends.
func (r *Request) Attributes() map[string]string {
	return events.ExternalAttributes(string(r.Caller.ID), nil)
}

// Attribute validates and converts a message attribute of SQS or SNS.
func (r *Request) Attribute(name, dataType, text string, binary []byte) (events.Attribute, error) {
	a := events.Attribute{Type: dataType, Value: text}
	other := len(binary)
	if a.Binary() {
		a.Value = base64.StdEncoding.EncodeToString(binary)
		other = len(text)
	}
	kind, _, _ := strings.Cut(dataType, ".")
	isNumber := kind == "Number" && number.MatchString(text)
	known := kind == "String" || kind == "Binary" || isNumber
	oneValue := a.Value != "" && other == 0
	if name == "" || !known || !oneValue {
		return a, r.service.Invalid.New("The message attribute %.256q must have a name, the type String, Number or Binary, and a value of that type.", name)
	}
	return a, nil
}

var number = regexp.MustCompile(`^[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?$`)

// BatchCodes are a service's codes for the ways in which a batch can be invalid.
type BatchCodes struct{ Empty, TooMany, NotDistinct Code }

// maxBatch is the maximum number of entries in a batch of SQS or SNS.
const maxBatch = 10

// Check validates a batch of n entries.
func (c BatchCodes) Check(n int, id func(int) string) error {
	if n == 0 {
		return c.Empty.New("The batch has no entries.")
	}
	if n > maxBatch {
		return c.TooMany.New("The batch has %d entries; the limit is %d.", n, maxBatch)
	}
	seen := map[string]bool{}
	for i := range n {
		if seen[id(i)] {
			return c.NotDistinct.New("The batch has two entries with the Id %.80q.", id(i))
		}
		seen[id(i)] = true
	}
	return nil
}
