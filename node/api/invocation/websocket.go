package invocation

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/lobby"
	"github.com/covey-dev/covey/internal/sender"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/api/socket"
	"github.com/covey-dev/covey/node/api/submission"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
	"github.com/covey-dev/covey/plugins"
)

const (
	// webSocketTimeout is how long a connection waits for each call, whatever its function's own timeout.
	// It is about API Gateway's.
	webSocketTimeout = 30 * time.Second
	// storeTimeout is how long it may take to store a DISCONNECT. It allows for an election.
	storeTimeout = 5 * time.Second
	// maxWebSocketOutput fits a message of the largest size, even if JSON escapes every byte.
	maxWebSocketOutput = 7 * socket.MaxMessage
)

// webSocket turns what happens on one connection into calls of its route's function.
type webSocket struct {
	s       *Handler
	trigger *clusterpb.Trigger
	// request is the handshake, from which every event takes the client and its authorization.
	request format.Request
	caller  string
	// share pays for a message once it has arrived.
	share budget.Share
	conn  *socket.Connection
}

var _ socket.Receiver = (*webSocket)(nil)

// serveWebSocket blocks until the connection has closed. The receiver is a copy, which keeps other exchanges off the heap.
func (in exchange) serveWebSocket(to *trigger.Match) {
	defer in.done()
	ws, err := in.admitWebSocket(to)
	if err != nil {
		in.fail(redact(to.Trigger, rest.FailureOf(err)), err)
		return
	}
	defer ws.conn.Release()
	ctx := in.r.Context()
	reply, err := ws.connect(ctx)
	if err != nil {
		redact(to.Trigger, rest.FailureOf(err)).Write(in.w, in.id)
		return
	}
	in.w.Header().Set(wire.HeaderRequestID, in.id)
	if !accepts(reply) {
		in.w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		in.w.WriteHeader(reply.Status)
		_, _ = in.w.Write(reply.Body) // fails only if the client disconnected
		return
	}
	status, reason := ws.conn.Serve(in.w, in.r, reply.Header.Get("Sec-Websocket-Protocol"), ws)
	ws.disconnect(ctx, status, reason)
}

func accepts(reply format.Response) bool { return reply.Status < http.StatusMultipleChoices }

// admitWebSocket applies the route's checks to a handshake. The caller must release the result's connection.
func (in *exchange) admitWebSocket(to *trigger.Match) (*webSocket, error) {
	if err := in.checkHandshake(); err != nil {
		return nil, err
	}
	id := in.s.Sockets.NewID(in.name)
	in.connection = &format.Connection{ID: string(id), Since: in.begin}
	if err := in.authorize(to, in.path); err != nil {
		return nil, err
	}
	caller, err := in.admitRoute(to.Trigger)
	if err != nil {
		return nil, err
	}
	// Strangers' connections and their messages have a share each, so that they leave room for the app's requests.
	payer := budget.Share{Kind: budget.Client, Name: lobby.Host(sender.Of(in.r).Addr).String()}
	share := budget.Share{Kind: budget.Public, Name: string(in.app) + " messages"}
	if private(to.Trigger) {
		share = in.hold().Share()
		payer = share
	} else if err := in.hold().Assign(budget.Public, string(in.app)+" websockets"); err != nil {
		return nil, err
	}
	if err := in.hold().Take(socket.Memory + contextMemory(in.authorization)); err != nil {
		return nil, err
	}
	q := in.forwarded(caller, in.path)
	ws := &webSocket{s: in.s, trigger: to.Trigger, request: in.lambdaRequest(to, &q, in.path), caller: string(caller.ID), share: share}
	ws.conn, err = in.s.Sockets.Add(id, socket.Client{
		App: in.app, Payer: payer, Memory: in.hold().Bytes(),
		Info: socket.Info{SourceIP: q.Client, UserAgent: in.r.UserAgent(), ConnectedAt: in.begin, LastActiveAt: in.begin},
	})
	return ws, err
}

func (in *exchange) checkHandshake() error {
	upgrades := in.r.Method == http.MethodGet && httpguts.HeaderValuesContainsToken(in.r.Header["Upgrade"], "websocket")
	if !upgrades || in.r.ContentLength != 0 || rest.Header(in.r, "Sec-Websocket-Key") == "" {
		return rest.Error(http.StatusUpgradeRequired, wire.CodeBadRequest,
			"this route serves only WebSockets; connect over HTTP/1.1, and let any proxy pass on the header Upgrade")
	}
	// Browsers send a visitor's cookies with a handshake from any site, and do not apply CORS to it.
	origin := rest.Header(in.r, "Origin")
	if origin == "" || in.w.Header().Get("Access-Control-Allow-Origin") != "" {
		return nil
	}
	if u, err := url.Parse(origin); err == nil && strings.EqualFold(u.Host, in.r.Host) {
		return nil
	}
	return rest.Error(http.StatusForbidden, wire.CodeDenied, fmt.Sprintf("pages of %.200q may not connect; list that origin in the route's cors", origin))
}

// contextMemory estimates what it takes to keep an authorizer's context. a may be nil.
func contextMemory(a *format.Authorization) (n int64) {
	if a == nil {
		return 0
	}
	const entry = 64
	for name, value := range a.Context {
		n += int64(entry + len(name) + len(value))
	}
	return n + int64(len(a.Principal))
}

func (ws *webSocket) connect(ctx context.Context) (format.Response, error) {
	event, err := format.WebSocketConnect(ws.request)
	if err != nil {
		return format.Response{}, err
	}
	call := ws.newCall(ws.request.ID, event)
	return ws.invoke(ctx, &call, ws.request.ParseResponseV1) // any other output refuses the client
}

// Receive implements [socket.Receiver]. The client learns of a failure as it would from API Gateway.
func (ws *webSocket) Receive(ctx context.Context, message []byte) {
	r := ws.later()
	r.Body = message
	reply, err := ws.deliver(ctx, r)
	if err != nil {
		problem := "Internal server error"
		if rest.FailureOf(err).Code == wire.CodeOverloaded {
			problem = "Too Many Requests"
		}
		reply.Body, _ = json.Marshal(map[string]string{"message": problem, "connectionId": r.Connection.ID, "requestId": r.ID}) // strings always encode
	}
	if len(reply.Body) > 0 {
		_ = ws.conn.Send(reply.Body) // fails only if the connection is closing
	}
}

func (ws *webSocket) deliver(ctx context.Context, r format.Request) (format.Response, error) {
	if err := budget.From(ctx).Assign(ws.share.Kind, ws.share.Name); err != nil {
		return format.Response{}, err
	}
	if err := budget.From(ctx).Take(format.BodyMemory(r, true)); err != nil {
		return format.Response{}, err
	}
	event, err := format.WebSocketMessage(r)
	if err != nil {
		return format.Response{}, err
	}
	call := ws.newCall(r.ID, event)
	return ws.invoke(ctx, &call, format.ParseMessageResponse)
}

// Current implements [socket.Receiver]. A new version of the function does not change its route.
func (ws *webSocket) Current() bool {
	now := ws.s.Control.View().Trigger(state.AppName(ws.trigger.GetApp()), ws.trigger.GetName())
	if now == ws.trigger {
		return true
	}
	if now.GetIncarnation() != ws.trigger.GetIncarnation() { // a successor of the same name has not admitted this client
		return false
	}
	sameTarget := now.GetFunction() == ws.trigger.GetFunction() && now.GetQualifier() == ws.trigger.GetQualifier()
	return sameTarget && !now.GetPaused() && proto.Equal(now.GetRoute(), ws.trigger.GetRoute())
}

// disconnect tells the function that the connection has closed. If the node stops, or the call cannot start,
// as when many clients leave at once, it stores an asynchronous call instead.
func (ws *webSocket) disconnect(ctx context.Context, status int, reason string) {
	r := ws.later()
	event, _ := format.WebSocketDisconnect(r, status, reason) // the handshake's event had the same parts
	if !ws.s.Drain.Started() {
		call := ws.newCall(r.ID, event)
		_, err := ws.invoke(ctx, &call, format.ParseMessageResponse)
		if err == nil || rest.FailureOf(err).Resend != wire.ResendSafe {
			return // the function's log has any other failure
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeTimeout)
	defer cancel()
	call := ws.newCall(r.ID, event)
	call.Deadline = time.Time{}
	if err := submission.One(ctx, ws.s.Async, &dispatch.Submission{Call: call}, wire.CallOptions{}); err != nil {
		ws.s.Sockets.CountLost(func() {
			ws.s.Logger.Warn().Err(err).Str("function", call.App+"/"+call.Function).
				Msg("the event for a closed websocket is lost; covey_websocket_disconnects_lost_total counts all of them")
		})
	}
}

// later returns the request for an event after the handshake.
func (ws *webSocket) later() format.Request {
	r := ws.request
	r.ID = rest.NewID()
	r.Time = time.Now()
	return r
}

func (ws *webSocket) newCall(id string, event []byte) plugins.Call {
	call := plugins.NewCall(id, ws.trigger.GetApp(), ws.trigger.GetFunction(), "application/json", event)
	call.Qualifier = ws.trigger.GetQualifier()
	call.Assert(asserted.Trigger, ws.trigger.GetName())
	call.Caller = ws.caller
	call.Deadline = time.Now().Add(webSocketTimeout)
	return call
}

// invoke runs a call and counts it.
func (ws *webSocket) invoke(ctx context.Context, call *plugins.Call, parse func([]byte) (format.Response, error)) (reply format.Response, err error) {
	ctx, cancel := ws.s.Sockets.CallContext(ctx)
	defer cancel()
	begin := time.Now()
	defer func() {
		status := reply.Status
		if err != nil {
			status = rest.FailureOf(err).Status
		}
		if ws.s.Control.View().Owner(state.AppName(call.App), state.FunctionName(call.Function)) != nil { // or its series would return
			ws.s.Metrics.invoked(call.App, call.Function, status, time.Since(begin))
		}
	}()
	result, err := ws.s.Invoker.InvokeRoute(ctx, call, invoke.Route{})
	if err != nil {
		return reply, err
	}
	defer result.Release()
	if result.FunctionError != nil {
		return reply, result.FunctionError
	}
	output := result.Body
	if result.Stream != nil {
		if output, err = budget.ReadAll(ctx, io.LimitReader(result.Stream, maxWebSocketOutput+1)); err != nil {
			return reply, err
		}
	}
	return parseWebSocketOutput(ctx, output, parse)
}

func parseWebSocketOutput(ctx context.Context, output []byte, parse func([]byte) (format.Response, error)) (format.Response, error) {
	tooLarge := rest.Error(http.StatusBadGateway, wire.CodeFunctionError, "the function's response exceeds a message's 128 KiB")
	if len(output) > maxWebSocketOutput {
		return format.Response{}, tooLarge
	}
	reply, err := parse(output)
	switch {
	case err != nil:
		return reply, rest.Error(http.StatusBadGateway, wire.CodeFunctionError, err.Error())
	case len(reply.Body) > socket.MaxMessage:
		return format.Response{}, tooLarge
	}
	return reply, budget.From(ctx).Cover(int64(len(reply.Body)))
}
