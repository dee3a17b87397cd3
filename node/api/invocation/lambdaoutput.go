package invocation

import (
	"cmp"
	"net/http"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/node/api/proxy"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

// lambdaOutput interprets the result of one call in Lambda's format. It parses the output only once,
// although the invocation path needs the status before the route sends the response.
type lambdaOutput struct {
	streaming  bool // the route forwards the output as it arrives, and never parses it
	runtimeAPI bool // the function runs on Lambda's runtime API
	v1         bool // the route has payload format 1.0
	request    format.Request

	parsed bool
	reply  format.Response
	err    error
}

// respondBuffered waits for the whole output, sends the response that it describes, and releases resp.
func (in *exchange) respondBuffered(t *clusterpb.Trigger, resp *plugins.Result, lambda *lambdaOutput) {
	defer resp.Release()
	body := resp.Body
	if resp.Stream != nil {
		var err error
		if body, err = in.collect(resp.Stream); err != nil {
			in.fail(redact(t, rest.FailureOf(err)), err)
			return
		}
	}
	h := in.w.Header()
	reply := format.Response{Body: body}
	if lambda.hasPrelude(resp) {
		reply.Status = in.functionHeaders(resp)
	} else {
		var err error
		if reply, err = lambda.parse(body); err != nil {
			in.fail(rest.Failure{Status: http.StatusBadGateway, Code: wire.CodeFunctionError, Detail: err.Error(), Resend: wire.ResendNo}, err)
			return
		}
		for name, values := range reply.Header {
			if !proxy.Reserved(name) {
				h[name] = values
			}
		}
		in.confine(h)
	}
	in.describe(h, resp, in.contentLength(reply.Body, plugins.AppendHeader(nil, "", reply.Header)))
	in.w.WriteHeader(reply.Status)
	if in.r.Method != http.MethodHead {
		_, _ = in.w.Write(reply.Body) // fails only if the client disconnected
	}
	in.count(reply.Status)
}

// hasPrelude reports whether the function has declared its status and headers ahead of a plain body.
func (o *lambdaOutput) hasPrelude(resp *plugins.Result) bool { return o.runtimeAPI && resp.Status != 0 }

func (o *lambdaOutput) parse(body []byte) (format.Response, error) {
	if !o.parsed {
		parse := format.ParseResponse
		if o.v1 {
			parse = o.request.ParseResponseV1
		}
		o.reply, o.err = parse(body)
		o.parsed = true
	}
	return o.reply, o.err
}

// status implements [invoke.Route.Status]. It does not wait for JSON that arrives as a stream.
func (o *lambdaOutput) status(resp *plugins.Result) int {
	if o.streaming || resp.Stream != nil || o.hasPrelude(resp) {
		return cmp.Or(int(resp.Status), http.StatusOK)
	}
	reply, err := o.parse(resp.Body)
	if err != nil {
		return http.StatusBadGateway
	}
	return reply.Status
}
