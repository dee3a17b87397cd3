package route

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/errdefs"
)

// CORS configures which origins may call an app from a browser.
type CORS struct {
	// Origins lists the allowed origins: https://example.com, https://*.example.com for
	// its subdomains, or * for all.
	Origins []string
	// Methods and Headers restrict requests. By default, all headers and the methods of
	// the path's routes are allowed.
	Methods, Headers []string
	// Expose lists the response headers that scripts may read.
	Expose []string
	// Credentials lets browsers send cookies. It cannot be combined with the origin *,
	// which would let any site act on behalf of its visitors.
	Credentials bool
	// MaxAge is how long browsers may cache a preflight response; zero uses their
	// default. Browsers cap it at two hours or a day.
	MaxAge time.Duration
}

// Validate reports all errors in the configuration.
func (c *CORS) Validate() error {
	var errs errdefs.Problems
	errs.Check(len(c.Origins) != 0, "cors: at least one origin is required")
	for _, o := range c.Origins {
		if o == "*" {
			if c.Credentials {
				errs = append(errs, errors.New("cors: with credentials, name the origins instead of *"))
			}
			continue
		}
		scheme, host, ok := strings.Cut(o, "://")
		host = strings.TrimPrefix(host, "*.")
		incomplete := !ok || scheme == "" || host == ""
		if incomplete || strings.ContainsAny(host, "/*,? ") {
			errs = append(errs, fmt.Errorf("cors: origin %q must look like https://example.com or https://*.example.com", o))
		}
	}
	for _, value := range append(append(append([]string{}, c.Methods...), c.Headers...), c.Expose...) {
		if value == "" || strings.ContainsAny(value, ", \r\n\x00") {
			errs = append(errs, fmt.Errorf("cors: %q is not a valid method or header name", value))
		}
	}
	errs.Check(c.MaxAge >= 0, "cors: max age is negative")
	return errs.Err()
}

func (c *CORS) allows(origin string) bool {
	for _, o := range c.Origins {
		if o == "*" || strings.EqualFold(o, origin) {
			return true
		}
		if scheme, domain, ok := strings.Cut(o, "*"); ok {
			o := strings.ToLower(origin)
			if len(o) > len(scheme)+len(domain) && strings.HasPrefix(o, strings.ToLower(scheme)) && strings.HasSuffix(o, strings.ToLower(domain)) {
				return true
			}
		}
	}
	return false
}

// Preflight returns the headers for a 204 response to a CORS preflight request. If the
// request is not a preflight or CORS is not configured, ok is false and the request
// should be routed normally.
func (t *Table) Preflight(method, path string, request http.Header) (response http.Header, ok bool) {
	asked := request.Get("Access-Control-Request-Method")
	ordinary := method != http.MethodOptions || request.Get("Origin") == "" || asked == ""
	if t.cors == nil || ordinary {
		return nil, false
	}
	if err := checkPath(path); err != nil {
		return nil, false
	}
	response = http.Header{"Vary": {"Origin, Access-Control-Request-Method, Access-Control-Request-Headers"}}
	if !t.cors.allows(request.Get("Origin")) {
		return response, true // omitting the allow headers denies the request
	}
	t.cors.permit(request.Get("Origin"), response)
	methods := t.cors.Methods
	if len(methods) == 0 {
		methods = t.methods(path)
		if _, err := t.Match(asked, path); err == nil {
			methods = []string{asked} // an ANY route may have matched
		}
	}
	if len(methods) > 0 {
		response.Set("Access-Control-Allow-Methods", strings.Join(methods, ", "))
	}
	headers := strings.Join(t.cors.Headers, ", ")
	if headers == "" {
		headers = request.Get("Access-Control-Request-Headers")
	}
	if headers != "" {
		response.Set("Access-Control-Allow-Headers", headers)
	}
	if t.cors.MaxAge > 0 {
		response.Set("Access-Control-Max-Age", strconv.Itoa(int(t.cors.MaxAge/time.Second)))
	}
	return response, true
}

// AllowOrigin adds the CORS headers to a response. It replaces any that the function
// set, so the route's configuration is authoritative.
func (t *Table) AllowOrigin(request, response http.Header) {
	if t.cors == nil {
		return
	}
	for _, name := range []string{"Allow-Origin", "Allow-Credentials", "Allow-Methods", "Allow-Headers", "Max-Age"} {
		response.Del("Access-Control-" + name)
	}
	response.Add("Vary", "Origin")
	origin := request.Get("Origin")
	if origin == "" || !t.cors.allows(origin) {
		return
	}
	t.cors.permit(origin, response)
	if len(t.cors.Expose) > 0 {
		response.Set("Access-Control-Expose-Headers", strings.Join(t.cors.Expose, ", "))
	}
}

// permit echoes the origin instead of *, which does not work with credentials.
func (c *CORS) permit(origin string, h http.Header) {
	h.Set("Access-Control-Allow-Origin", origin)
	if c.Credentials {
		h.Set("Access-Control-Allow-Credentials", "true")
	}
}
