package invocation

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

// streamingSuffix ends the path of InvokeWithResponseStream.
const streamingSuffix = "/response-streaming-invocations"

// runLambda is invoke, but it turns a failure into a function error if the function caused
// it or may have run. AWS's clients would repeat the call after a 5xx status.
func (in *exchange) runLambda(req *plugins.Call) (*plugins.Result, error) {
	resp, err := in.invoke(req)
	if err == nil {
		in.nameExecution(resp)
		return resp, nil
	}
	switch o := rest.FailureOf(err); {
	case o.Code == wire.CodeStartFailed, o.Code == wire.CodeUnknownOutcome:
	case o.Code == wire.CodeTimeout && !errors.Is(err, plugins.ErrNotStarted):
	case o.Code == wire.CodeOverloaded && o.Resend == wire.ResendIfIdempotent: // the response was dropped
	default:
		return nil, err
	}
	resp = &plugins.Result{FunctionError: asFunctionError(err)}
	if v, err := in.s.Control.View().Resolve(in.app, in.name, req.Qualifier, 0); err == nil {
		resp.Version = uint64(v.Key.Number) // for a split alias, a guess
	}
	if req.WantLogs {
		resp.LogTail = []byte(resp.FunctionError.Type + "; see `covey invocation show " + in.id + "`\n")
	}
	return resp, nil
}

// asFunctionError describes a failure with the error type that Lambda uses for it.
func asFunctionError(err error) *plugins.FunctionError {
	if e, ok := errors.AsType[*plugins.FunctionError](err); ok {
		if e.TooLarge() {
			return &plugins.FunctionError{Type: "Function.ResponseSizeTooLarge", Message: e.Message}
		}
		return e
	}
	o := rest.FailureOf(err)
	e := &plugins.FunctionError{Type: "Sandbox.Failure", Message: o.Detail}
	start, notStarted := errors.AsType[*plugins.StartError](err)
	switch exit, exited := errors.AsType[*plugins.ExitError](err); {
	case o.Code == wire.CodeTimeout:
		e.Type = "Sandbox.Timedout"
		e.Message = fmt.Sprintf("Task timed out (%s)", o.Detail)
	case notStarted:
		e.Type = cmp.Or(start.Type, "Runtime.Unknown")
	case exited:
		e.Type = "Runtime.ExitError"
		e.Message = exit.Cause.Error()
	}
	return e
}

// respondLambda sends the response of Invoke or InvokeWithResponseStream.
func (in *exchange) respondLambda(resp *plugins.Result) {
	defer in.count(http.StatusOK)
	h := in.w.Header()
	h["X-Amzn-Requestid"] = []string{in.id}
	h["X-Amz-Executed-Version"] = []string{strconv.FormatUint(resp.Version, 10)}
	if strings.HasSuffix(in.r.URL.Path, streamingSuffix) {
		in.streamLambda(resp)
		return
	}
	var err error
	body := resp.Body
	if resp.FunctionError != nil {
		err = resp.FunctionError
	} else if resp.Stream != nil {
		body, err = in.collect(resp.Stream)
	}
	if err == nil {
		err = statusError(resp.Status, body)
	}
	if err != nil {
		h["X-Amz-Function-Error"] = []string{"Unhandled"} // Lambda no longer says "Handled"
		body = lambdaErrorBody(asFunctionError(err))
	}
	if err != nil || resp.ContentType == "" {
		h["Content-Type"] = []string{"application/json"}
	}
	if resp.LogTail != nil {
		h["X-Amz-Log-Result"] = []string{base64.StdEncoding.EncodeToString(resp.LogTail)}
	}
	in.describe(h, resp, len(body))
	in.w.WriteHeader(http.StatusOK)
	_, _ = in.w.Write(body) // fails only if the client disconnected
}

// statusError returns an error for a function's status of 300 or more, as a nested call does. Lambda's API has
// no place for the status, so the client would otherwise take the body for an answer.
func statusError(status uint16, body []byte) error {
	const maxText = 8 << 10
	if status < http.StatusMultipleChoices {
		return nil
	}
	text := strings.ToValidUTF8(string(body[:min(len(body), maxText)]), "\uFFFD")
	return &plugins.FunctionError{Type: fmt.Sprint("HTTP", status), Message: cmp.Or(text, http.StatusText(int(status)))}
}

func lambdaErrorBody(e *plugins.FunctionError) []byte {
	body, _ := json.Marshal(rest.FunctionError(e)) // strings always encode
	return body
}

// streamLambda sends the output as it arrives, and then the outcome.
func (in *exchange) streamLambda(resp *plugins.Result) {
	in.w.Header().Set("Content-Type", "application/vnd.amazon.eventstream")
	rest.Unbuffered(in.w.Header())
	in.describe(in.w.Header(), resp, -1)
	in.w.WriteHeader(http.StatusOK)
	var err error = resp.FunctionError
	if resp.FunctionError == nil {
		// The wrapper hides WriteTo, which would make one event of a whole buffered body.
		output := struct{ io.Reader }{cmp.Or[io.Reader](resp.Stream, bytes.NewReader(resp.Body))}
		_, err = io.Copy(eventWriter{in.w, "PayloadChunk", "application/octet-stream"}, output)
		if err == nil {
			err = statusError(resp.Status, nil)
		}
	}
	var outcome struct {
		ErrorCode, ErrorDetails string `json:",omitempty"`
		LogResult               []byte `json:",omitempty"`
	}
	outcome.LogResult = resp.LogTail
	if err != nil {
		e := asFunctionError(err)
		outcome.ErrorCode = e.Type
		outcome.ErrorDetails = string(lambdaErrorBody(e))
	}
	_ = json.NewEncoder(eventWriter{in.w, "InvokeComplete", "application/json"}).Encode(outcome) // fails only if the client disconnected
}

// eventWriter sends each write as one message of Amazon's event stream encoding.
type eventWriter struct {
	w                  http.ResponseWriter
	event, contentType string
}

func (e eventWriter) Write(payload []byte) (int, error) {
	const stringValue, overhead = 7, 16 // two lengths and two checksums
	be := binary.BigEndian
	var headers []byte
	for _, h := range [][2]string{{":message-type", "event"}, {":event-type", e.event}, {":content-type", e.contentType}} {
		headers = append(append(headers, byte(len(h[0]))), h[0]...)
		headers = append(be.AppendUint16(append(headers, stringValue), uint16(len(h[1]))), h[1]...)
	}
	m := be.AppendUint32(be.AppendUint32(nil, uint32(overhead+len(headers)+len(payload))), uint32(len(headers)))
	m = append(append(be.AppendUint32(m, crc32.ChecksumIEEE(m)), headers...), payload...)
	if _, err := e.w.Write(be.AppendUint32(m, crc32.ChecksumIEEE(m))); err != nil {
		return 0, err
	}
	if flusher, ok := e.w.(http.Flusher); ok {
		flusher.Flush()
	}
	return len(payload), nil
}
