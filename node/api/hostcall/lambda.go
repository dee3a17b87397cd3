package hostcall

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// awsLambda serves Lambda's Invoke: POST /2015-03-31/functions/NAME/invocations. NAME
// may be an ARN. Its account is ignored, because a function can reach only its own app.
func (s *Server) awsLambda(ctx context.Context, r *request, req *http.Request, w http.ResponseWriter) {
	name, ok := strings.CutPrefix(req.URL.Path, "/2015-03-31/functions/")
	name, ok2 := strings.CutSuffix(name, "/invocations")
	if !ok || !ok2 || req.Method != http.MethodPost {
		fail(w, http.StatusNotImplemented, "NotImplemented", "Invoke is the only supported Lambda operation")
		return
	}
	if _, short, found := strings.Cut(name, ":function:"); found {
		name = short
	}
	if qualifier := req.URL.Query().Get("Qualifier"); qualifier != "" {
		name, _, _ = strings.Cut(name, ":")
		name += ":" + qualifier
	}
	call := *r
	call.HostCall = &plugins.HostCall{HostRequest: r.HostRequest, Body: r.Body}
	call.Target, call.attributes = name, nil // do not forward HTTP headers as attributes
	if req.Header.Get("X-Amz-Invocation-Type") == "Event" {
		if _, err := s.submit(ctx, &call); err != nil {
			failLambda(w, err)
			return
		}
		w.WriteHeader(http.StatusAccepted)
		return
	}
	reply, err := s.invoke(ctx, &call)
	if err != nil {
		failLambda(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(reply.Body) // the recorder tracks overflow
	if reply.Release != nil {
		reply.Release()
	}
}

// failLambda writes an error in Lambda's format, where function errors have status 200.
func failLambda(w http.ResponseWriter, err error) {
	if f, ok := errors.AsType[*plugins.FunctionError](err); ok {
		kind := "Handled"
		if f.Unhandled {
			kind = "Unhandled"
		}
		w.Header().Set("X-Amz-Function-Error", kind)
		writeJSON(w, http.StatusOK, map[string]string{"errorType": f.Type, "errorMessage": f.Message})
		return
	}
	failed := failure(err)
	if f, ok := errors.AsType[*frame.Failure](failed); ok && f.Type == frame.ErrorNotFound {
		fail(w, http.StatusNotFound, "ResourceNotFoundException", f.Message)
		return
	}
	if _, busy := errors.AsType[*plugins.BusyError](err); busy || errors.Is(failed, plugins.ErrNotStarted) {
		fail(w, http.StatusTooManyRequests, "TooManyRequestsException", err.Error())
		return
	}
	fail(w, http.StatusInternalServerError, "ServiceException", err.Error())
}

// fail writes an error in the AWS JSON format.
func fail(w http.ResponseWriter, status int, code, message string) {
	w.Header().Set("X-Amzn-Errortype", code)
	writeJSON(w, status, map[string]string{"__type": code, "message": message})
}

func writeJSON(w http.ResponseWriter, status int, value map[string]string) {
	body, err := json.Marshal(value)
	if err != nil {
		body = nil // the status is sufficient
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(body)
}
