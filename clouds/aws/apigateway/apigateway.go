// Package apigateway serves API Gateway's management API, through which a function sends to the WebSockets of
// routes, and closes them. A connection's ID says where it is, so a request's host and stage have no effect.
package apigateway

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/aws"
	"github.com/covey-dev/covey/node/api/socket"
	"github.com/covey-dev/covey/node/auth/sigv4"
)

var (
	errGone      = aws.Code{Name: "GoneException", Status: http.StatusGone}
	errForbidden = aws.Code{Name: "ForbiddenException", Status: http.StatusForbidden}
	errInvalid   = aws.Code{Name: "BadRequestException", Status: http.StatusBadRequest}
	errTooLarge  = aws.Code{Name: "PayloadTooLargeException", Status: http.StatusRequestEntityTooLarge}
	errLimit     = aws.Code{Name: "LimitExceededException", Status: http.StatusTooManyRequests}
)

// New returns the service.
func New(hub *socket.Hub) *aws.Service {
	s := service{hub}
	return &aws.Service{
		Model: aws.Model{Name: sigv4.ServiceAPIGateway, Operations: map[string]aws.Operation{
			"PostToConnection": onConnection(s.post), "GetConnection": onConnection(s.get), "DeleteConnection": onConnection(s.delete),
		}},
		Methods: map[string]string{http.MethodPost: "PostToConnection", http.MethodGet: "GetConnection", http.MethodDelete: "DeleteConnection"},
		Needs:   map[string]permission.Action{"PostToConnection": permission.Push, "GetConnection": permission.Push, "DeleteConnection": permission.Push},
		Invalid: errInvalid, Denied: errForbidden,
	}
}

type service struct{ hub *socket.Hub }

// onConnection makes an operation on the connection that ends the path, in the caller's app.
func onConnection(do func(context.Context, *aws.Request, socket.ID) (any, error)) aws.Operation {
	return func(ctx context.Context, r *aws.Request, _ func(any) error) (any, error) {
		if r.Caller.App == "" { // or the connections of every app but the default one would seem gone
			return nil, errForbidden.New("The access key must name the connection's app; create one with --only-app.")
		}
		_, text, _ := strings.Cut(r.HTTP.URL.Path, "/@connections/")
		id := socket.ID(text)
		// An ID that another system has issued, as one from an imported table, is gone too.
		gone := errGone.New("The connection %.200s is gone.", id)
		if state.CheckFunctionName(id.Function()) != nil {
			return nil, gone
		}
		if _, err := r.Source("function", "", string(id.Function())); err != nil {
			return nil, err
		}
		out, err := do(ctx, r, id)
		switch {
		case errors.Is(err, socket.ErrGone):
			return nil, gone
		case errors.Is(err, socket.ErrNotOpen):
			return nil, errLimit.New("The connection is not open yet; retry once its handshake has finished.")
		}
		return out, err
	}
}

func (s service) post(ctx context.Context, r *aws.Request, id socket.ID) (any, error) {
	if len(r.Body) > socket.MaxMessage {
		return nil, errTooLarge.New("The message has %d bytes; the limit is %d.", len(r.Body), socket.MaxMessage)
	}
	return struct{}{}, s.hub.Send(ctx, r.Caller.App, id, r.Body)
}

func (s service) get(ctx context.Context, r *aws.Request, id socket.ID) (any, error) {
	info, err := s.hub.Describe(ctx, r.Caller.App, id)
	const iso8601 = "2006-01-02T15:04:05.000Z"
	return map[string]any{
		"identity":    map[string]string{"sourceIp": info.SourceIP, "userAgent": strings.ToValidUTF8(info.UserAgent, "?")},
		"connectedAt": info.ConnectedAt.UTC().Format(iso8601), "lastActiveAt": info.LastActiveAt.UTC().Format(iso8601),
	}, err
}

func (s service) delete(ctx context.Context, r *aws.Request, id socket.ID) (any, error) {
	return struct{}{}, s.hub.Close(ctx, r.Caller.App, id)
}
