package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// invocationHeader tells the library for Node.js which invocation a streamed request belongs to.
const invocationHeader = "X-Ms-Invocation-Id"

// cookie is RpcHttpCookie of Azure's worker protocol, or else the header's value in Raw.
type cookie struct {
	Raw              string
	Name, Value      string
	Domain, Path     struct{ Value string }
	Secure, HTTPOnly struct{ Value bool }
	MaxAge           *struct{ Value float64 }
	Expires          *struct{ Value struct{ Seconds int64 } }
	SameSite         string
}

// String spells the cookie as ASP.NET does.
func (c cookie) String() string {
	if c.Raw != "" {
		return c.Raw
	}
	parts := []string{c.Name + "=" + strings.ReplaceAll(url.QueryEscape(c.Value), "+", "%20")}
	if c.Expires != nil {
		parts = append(parts, "expires="+time.Unix(c.Expires.Value.Seconds, 0).UTC().Format(http.TimeFormat))
	}
	if c.MaxAge != nil {
		parts = append(parts, fmt.Sprint("max-age=", int64(c.MaxAge.Value)))
	}
	if c.Domain.Value != "" {
		parts = append(parts, "domain="+c.Domain.Value)
	}
	parts = append(parts, "path="+cmp.Or(c.Path.Value, "/"))
	if c.Secure.Value {
		parts = append(parts, "secure")
	}
	if mode := map[string]string{"lax": "lax", "strict": "strict", "explicitNone": "none"}[c.SameSite]; mode != "" {
		parts = append(parts, "samesite="+mode)
	}
	if c.HTTPOnly.Value {
		parts = append(parts, "httponly")
	}
	return strings.Join(parts, "; ")
}

// respond writes a function's output for HTTP, which may be a bare value or none. After an error it has written nothing.
func respond(w http.ResponseWriter, output data) error {
	response := output.HTTP
	if response == nil && output.content() == nil {
		response = &httpData{StatusCode: "204"}
	} else if response == nil {
		response = &httpData{Body: output}
	}
	status, err := strconv.Atoi(cmp.Or(response.StatusCode, "200"))
	if err != nil || status < http.StatusOK || status > 999 {
		return fmt.Errorf("its response has the status %.20q", response.StatusCode)
	}
	header := w.Header()
	header["Content-Type"] = nil // keeps net/http from guessing one
	body := response.Body.content()
	if response.Body.String != nil {
		header.Set("Content-Type", "text/plain; charset=utf-8")
	} else if body != nil && response.Body.Bytes == nil {
		header.Set("Content-Type", "application/json; charset=utf-8")
	}
	for name, value := range response.Headers {
		header.Set(name, value)
	}
	for _, c := range response.Cookies {
		header.Add("Set-Cookie", c.String())
	}
	header.Del("Transfer-Encoding")
	header.Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body) // the client has left, or the status allows no body
	return nil
}

// streamsTo returns a transport to the library's web server, or nil for the port 0. Node.js closes a connection after five idle seconds.
func streamsTo(port int) *http.Transport {
	if port == 0 {
		return nil
	}
	return &http.Transport{
		DisableCompression: true, MaxIdleConnsPerHost: 256, IdleConnTimeout: time.Second,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", fmt.Sprint("127.0.0.1:", port))
		},
	}
}

// stream runs a function of an app with enableHttpStream, whose library takes the request and gives the
// response over HTTP. After an error it has written nothing.
func (h *host) stream(ctx context.Context, w http.ResponseWriter, r *http.Request, in *invocation) error {
	in.metadata = anyValues(in.trigger.HTTP.Params)
	in.metadata["Headers"] = in.trigger.HTTP.Headers
	in.trigger = data{}
	proxying, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	done := make(chan error, 1)
	go func() { // ends with ctx
		_, err := h.run(ctx, in)
		if err != nil {
			abort(err)
		}
		done <- err
	}()
	out := r.Clone(proxying)
	out.RequestURI = ""
	out.Close = false
	out.URL.Scheme = "http"
	out.URL.Host = "worker"
	out.Header = http.Header{
		invocationHeader: {in.id}, "X-Forwarded-Host": {r.Host}, "X-Forwarded-Proto": {cmp.Or(r.Header.Get("X-Forwarded-Proto"), "http")},
	}
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex() // a direct call needs none
	response, err := h.streams.RoundTrip(out)
	if err != nil {
		return cmp.Or(context.Cause(proxying), err)
	}
	defer response.Body.Close()
	var held []byte
	if in.stores() { // the client must not see a success before the outputs are stored
		held, err = io.ReadAll(http.MaxBytesReader(nil, response.Body, maxBody))
		if err != nil {
			return fmt.Errorf("hold the response until the outputs are stored: %s", cmp.Or(context.Cause(proxying), err).Error())
		} else if err := <-done; err != nil {
			return err
		}
		done <- nil
	}
	w.Header()["Content-Type"] = nil
	maps.Copy(w.Header(), response.Header)
	for _, name := range []string{invocationHeader, "Connection", "Keep-Alive"} {
		w.Header().Del(name)
	}
	w.WriteHeader(response.StatusCode)
	_, _ = w.Write(held) // a later write fails too
	_, err = io.Copy(flusher{w, control}, response.Body)
	_ = response.Body.Close()
	if failure := <-done; failure != nil {
		h.logFailure(ctx, in.Function, failure)
	}
	if err != nil && !errors.Is(err, http.ErrBodyNotAllowed) {
		cutShort(w)
	}
	return nil
}

// cutShort keeps a client from taking a part of a response for the whole.
func cutShort(w http.ResponseWriter) {
	if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
		_ = conn.Close()
	} else {
		w.WriteHeader(http.StatusBadGateway) // a direct call has sent nothing yet
	}
}

// flusher passes on each part of a response at once.
type flusher struct {
	io.Writer
	control *http.ResponseController
}

func (f flusher) Write(p []byte) (int, error) {
	defer f.control.Flush() //nolint:errcheck // The next write fails too.
	return f.Writer.Write(p)
}
