package hostcall

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// maxStatusText is how much of a response with an error status becomes the error's message.
const maxStatusText = 8 << 10

// requestOf builds the invocation that r requests.
func requestOf(r *request) *plugins.Call {
	// The body stays valid until Serve returns, which is after the call finishes.
	call := plugins.NewCall("", r.on.App, r.on.Name, r.ContentType, r.Body)
	call.Qualifier = r.qualifier
	call.Caller = r.caller.String()
	call.Depth = r.depth
	call.Backlog = r.Backlog
	call.Key = r.options[frame.OptionKey]
	call.Trace = r.options[frame.OptionTrace]
	call.Supply(r.attributes)
	return &call
}

// invoke calls another function and waits for its response.
func (s *Server) invoke(ctx context.Context, r *request) (*plugins.HostReply, error) {
	req := requestOf(r)
	if r.Remaining > 0 {
		req.Deadline = time.Now().Add(r.Remaining)
	}
	resp, err := s.cfg.Invoker.Invoke(ctx, req)
	if err != nil {
		return nil, err
	}
	if resp.FunctionError != nil {
		resp.Release()
		return nil, resp.FunctionError
	}
	if resp.Stream != nil {
		if err := budget.From(ctx).Cover(s.cfg.MaxBody); err != nil {
			resp.Release()
			return nil, problem(frame.ErrorOutcomeUnknown, "the reply was dropped: %v", err)
		}
	}
	body, err := resp.ReadAll(s.cfg.MaxBody)
	if err != nil {
		resp.Release()
		return nil, err
	}
	if resp.Status >= http.StatusMultipleChoices { // the caller would otherwise take the body for an answer
		defer resp.Release()
		text := strings.ToValidUTF8(string(body[:min(len(body), maxStatusText)]), "\uFFFD")
		return nil, &plugins.FunctionError{Type: fmt.Sprint("HTTP", resp.Status), Message: cmp.Or(text, http.StatusText(int(resp.Status)))}
	}
	reply := &plugins.HostReply{Body: body, Release: resp.Release}
	reply.ContentType = resp.ContentType
	return reply, nil
}
