// Package intercept leads the AWS clients in a function to its own node.
//
// Each instance gets an access key, and the cluster's public URL as its endpoint, so the URLs
// that it presigns work outside. Its connections to that URL, to the API ports of nodes and to
// the host names of AWS's services end here instead, where they reach only the AWS APIs and the
// app's own routes. See docs/internals/platforms.md.
package intercept

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/netpolicy"
	"github.com/covey-dev/covey/node/api/aws/s3"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv4"
)

// Interceptor connects instances to the AWS APIs. All fields are required. It is safe for
// concurrent use.
type Interceptor struct {
	// URL is the endpoint that functions see.
	URL  *url.URL
	Keys *auth.FunctionKeys
	View func() *state.View
	// Plain and Secure receive the connections without and with TLS.
	Plain, Secure *Listener
}

// Attach implements executor.Config.Attach. It leaves a function alone if its settings name
// credentials or an endpoint, even empty ones.
func (i *Interceptor) Attach(g executor.Guest) executor.Attachment {
	for _, name := range []string{"AWS_ENDPOINT_URL", "AWS_ACCESS_KEY_ID", "AWS_PROFILE", "AWS_SHARED_CREDENTIALS_FILE", "AWS_WEB_IDENTITY_TOKEN_FILE"} {
		if _, set := g.Env[name]; set {
			if g.Env[portVariable] != "" {
				g.Log("the Parameters and Secrets extension is off, because the function sets " + name + "; remove that variable, or use AWS's SDK")
			}
			return executor.Attachment{}
		}
	}
	id, secret, release := i.Keys.Issue(func() auth.Caller {
		caller := auth.CallerOf(g)
		parent := g.Call()
		caller.Depth = parent.Depth + 1
		caller.Trace = parent.Trace
		caller.Backlog = parent.Backlog
		caller.Queue = parent.Queue
		caller.RequestID = parent.RequestID
		return caller
	})
	region := cmp.Or(g.Env["AWS_REGION"], g.Env["AWS_DEFAULT_REGION"], arn.Region)
	env := map[string]string{
		"AWS_ENDPOINT_URL": i.URL.String(), "AWS_ACCESS_KEY_ID": id, "AWS_SECRET_ACCESS_KEY": secret,
		"AWS_REGION": region, "AWS_DEFAULT_REGION": region, "AWS_EC2_METADATA_DISABLED": "true",
	}
	local := instance{Interceptor: i, guest: g, reported: new(sync.Map)}
	if port := extensionPort(g); port != 0 {
		token := cmp.Or(g.Env["AWS_SESSION_TOKEN"], rand.Text())
		local.extension = &extension{Interceptor: i, caller: auth.CallerOf(g), port: port, keyID: id, secret: secret, token: token}
		env["AWS_SESSION_TOKEN"] = token
	}
	return executor.Attachment{Local: local, Release: release, Env: env}
}

// WithCause makes the events of a function's requests inherit its depth and trace, so that
// loops end. The service verifies the signature.
func (i *Interceptor) WithCause(service http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, _ := sigv4.Scope(r)
		if caller, ok := i.Keys.Running(id); ok && len(r.Header["Authorization"]) > 0 {
			cause := map[string]string{events.AttrDepth: strconv.Itoa(int(caller.Depth)), events.AttrCaller: string(caller.ID())}
			if caller.Trace != "" {
				cause[events.AttrTrace] = caller.Trace
			}
			parent := events.Parent{
				App: string(caller.Version.App), Function: string(caller.Version.Function), Queue: caller.Queue, RequestID: caller.RequestID, Depth: caller.Depth - 1,
			}
			r = r.WithContext(events.WithParent(events.WithCause(r.Context(), cause), parent))
		}
		service.ServeHTTP(w, r)
	})
}

// instance implements network.Local.
type instance struct {
	*Interceptor
	guest     executor.Guest
	extension *extension // nil unless the function asks for it
	reported  *sync.Map  // the variables that reportIgnoredEndpoint has named
}

// serviceLabels matches SERVICE.REGION. A few services have two labels.
const serviceLabels = `((api|data|runtime|streams|models|ingest|query|metering|entitlement)(-[a-z0-9]+)?\.)?[a-z0-9-]+\.[a-z]+(-[a-z]+)+-\d`

var (
	// serviceHost matches the APIs of all services, including those that Covey lacks. Their clients
	// reach a connection or get a clear error, rather than send data to AWS with a key that it rejects. It does not match
	// the hosts of customers' resources, such as ID.execute-api.REGION or a database.
	serviceHost = regexp.MustCompile(`^((([a-z0-9-]+\.)?queue|sts|iam|route53|cloudfront|budgets|waf|(` + serviceLabels + `))\.amazonaws\.com(\.cn)?|` + serviceLabels + `\.api\.aws)$`)
	// publicHost matches the services that also serve strangers: downloads, and the keys of logins.
	publicHost = regexp.MustCompile(`(^|\.)(s3|cognito-idp)[.-]`)
	// connectionsHost matches the address that handlers build for the WebSockets of routes.
	connectionsHost = regexp.MustCompile(`^` + format.WebSocketAPI + `\.execute-api\.[a-z0-9-]+\.amazonaws\.com$`)
	bucketHost      = regexp.MustCompile(`\.s3(\.[a-z0-9-]+)?\.amazonaws\.com$`)
)

func isService(name string) bool {
	return serviceHost.MatchString(name) && !publicHost.MatchString(name) || connectionsHost.MatchString(name)
}

// standsInFor reports whether Covey replaces one of AWS's hosts. Other people's buckets stay
// reachable, because they hold many public downloads.
func (in instance) standsInFor(name string) bool {
	ownBucket := bucketHost.MatchString(name) && in.namesBucket(name)
	return (isService(name) || ownBucket) && !in.guest.Policy().Lists(name)
}

// namesBucket reports whether a host name starts with one of the app's buckets.
func (in instance) namesBucket(name string) bool {
	bucket := s3.HostBucket(name, in.URL.Hostname())
	return in.View().Source(state.SourceKey{Kind: state.BucketSource, App: state.AppName(in.guest.App), Name: bucket}) != nil
}

// isSubdomain reports whether name is below the public URL's host.
func (in instance) isSubdomain(name string) bool {
	return strings.HasSuffix(name, "."+in.URL.Hostname()) && !in.guest.Policy().Lists(name)
}

// HasName implements network.Local. A host with an explicit port may have other servers too,
// so it keeps its address.
func (in instance) HasName(name string) bool {
	ownBucket := in.isSubdomain(name) && in.namesBucket(name)
	endpoint := name == in.URL.Host && !in.guest.Policy().Lists(name)
	return in.standsInFor(name) || ownBucket || endpoint
}

// Serves implements network.Local.
func (in instance) Serves(d netpolicy.Destination) bool {
	if in.extension.listensOn(netip.AddrPortFrom(d.Addr, d.Port)) {
		return true
	}
	if d.Cluster && in.guest.Policy().Check(d) == nil {
		return false // an admin has granted the whole API
	}
	host := d.Addr.String()
	port := strconv.Itoa(int(d.Port))
	if len(d.Names) > 0 {
		host = d.Names[0]
	}
	if port == cmp.Or(in.URL.Port(), defaultPort(in.URL)) {
		public := in.URL.Hostname()
		byAddress := d.Addr.String() == public || public == "localhost" && d.Addr.IsLoopback()
		if host == public || in.isSubdomain(host) || byAddress {
			return true
		}
	}
	if !d.Cluster && d.Addr.IsValid() {
		return false
	}
	if in.standsInFor(host) {
		in.reportIgnoredEndpoint(host)
		return true
	}
	// A queue's URL names the node that reported it.
	return slices.ContainsFunc(in.View().Members(), func(m *state.Member) bool {
		apiHost, apiPort, _ := net.SplitHostPort(m.APIAddress)
		return port == apiPort && (d.Cluster || host == apiHost)
	})
}

// endpointVariable returns the variable that gives the service at one of AWS's hosts another endpoint.
func endpointVariable(host string) string {
	service, rest, _ := strings.Cut(host, ".")
	switch {
	case bucketHost.MatchString(host):
		service = "s3"
	case service == "queue" || strings.HasPrefix(rest, "queue."):
		service = "sqs"
	case service == "streams":
		service = "dynamodb_streams"
	case service == "events":
		service = "eventbridge"
	case service == "secretsmanager":
		service = "secrets_manager"
	}
	return "AWS_ENDPOINT_URL_" + strings.ToUpper(strings.ReplaceAll(service, "-", "_"))
}

// reportIgnoredEndpoint logs, once, that a client has come to Covey although the function sends its service elsewhere.
func (in instance) reportIgnoredEndpoint(host string) {
	name := endpointVariable(host)
	if endpoint := in.guest.Env[name]; endpoint == "" || strings.Contains(endpoint, host) {
		return
	}
	if _, repeated := in.reported.LoadOrStore(name, true); !repeated {
		in.guest.Log("a client has ignored " + name + " and called " + host + ", so Covey answers it instead of your endpoint; " +
			"upgrade AWS's SDK, or pass the endpoint to the client")
	}
}

// Serve implements network.Local.
func (in instance) Serve(ctx context.Context, c net.Conn, secure bool) {
	if to, ok := c.LocalAddr().(*net.TCPAddr); ok && in.extension.listensOn(to.AddrPort()) {
		in.extension.serve(ctx, c)
		return
	}
	l := in.Plain
	if secure {
		l = in.Secure
	}
	l.serve(ctx, c, auth.CallerOf(in.guest))
}

func defaultPort(u *url.URL) string { return map[string]string{"http": "80", "https": "443"}[u.Scheme] }

// ParseURL validates a public URL and returns it in the form that clients sign.
func ParseURL(text string) (*url.URL, error) {
	text = strings.ToLower(strings.TrimSuffix(text, "/"))
	u, err := url.Parse(text)
	isHTTP := err == nil && defaultPort(u) != ""
	if !isHTTP || u.Hostname() == "" || text != u.Scheme+"://"+u.Host {
		return nil, fmt.Errorf("%q must be http://HOST[:PORT] or https://HOST[:PORT]", text)
	}
	u.Host = strings.TrimSuffix(u.Host, ":"+defaultPort(u))
	return u, nil
}
