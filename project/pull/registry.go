package pull

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/docker/cli/cli/config"
	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/covey-dev/covey/internal/textfile"
)

// errPlainHTTP refuses a request that would expose credentials, or accept a forged image.
var errPlainHTTP = errors.New("plain HTTP needs --insecure-registry")

// registry reads from one repository.
type registry struct {
	repo      name.Repository
	puller    *remote.Puller
	root      *remote.Descriptor
	transport *http.Transport
	insecure  bool
	anonymous bool
}

// openRegistry resolves ref, and returns its full name without a digest.
func openRegistry(ctx context.Context, ref string, opts Options) (_ source, full string, root v1.Descriptor, err error) {
	parsed, err := name.ParseReference(ref)
	if err == nil && (opts.Insecure || isLoopback(parsed.Context().RegistryStr())) {
		parsed, err = name.ParseReference(ref, name.Insecure)
	}
	if err != nil {
		return nil, "", root, fmt.Errorf("want [REGISTRY/]NAME[:TAG][@DIGEST] in lower case, or the path of an archive or OCI layout: %w", err)
	}
	r := &registry{repo: parsed.Context(), insecure: opts.Insecure, transport: http.DefaultTransport.(*http.Transport).Clone()}
	roots, err := trustedCAs(r.repo.RegistryStr(), opts.CAFile)
	if err != nil {
		return nil, "", root, err
	}
	r.transport.TLSClientConfig = &tls.Config{RootCAs: roots, InsecureSkipVerify: opts.Insecure}
	r.transport.ResponseHeaderTimeout = time.Minute
	login, err := authn.Resolve(ctx, authn.NewMultiKeychain(authn.DefaultKeychain, podman{}), r.repo)
	if err != nil {
		return nil, "", root, fmt.Errorf("read Docker's credentials for %s: %w", r.repo.RegistryStr(), err)
	}
	r.anonymous = login == authn.Anonymous
	if r.puller, err = remote.NewPuller(remote.WithAuth(login), remote.WithTransport(r), remote.WithUserAgent("covey")); err == nil {
		r.root, err = r.puller.Get(ctx, parsed)
	}
	if err != nil {
		r.Close()
		return nil, "", root, r.explain(err)
	}
	full = r.repo.Name()
	untagged, _, pinned := strings.Cut(ref, "@")
	if tag, err := name.NewTag(untagged); err == nil && (!pinned || strings.HasSuffix(untagged, ":"+tag.TagStr())) {
		full = tag.Name()
	}
	return r, full, r.root.Descriptor, nil
}

// trustedCAs returns the system's CAs, those that Docker has for a registry, and those in file.
func trustedCAs(host, file string) (*x509.CertPool, error) {
	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool()
	}
	var files []string
	home, _ := os.UserHomeDir()
	for _, dir := range []string{"/etc/docker", filepath.Join(home, ".docker"), "/etc/containers"} {
		found, _ := filepath.Glob(filepath.Join(dir, "certs.d", host, "*.crt")) // an IPv6 address matches nothing
		files = append(files, found...)
	}
	for _, path := range append(files, file) {
		text, _ := textfile.ReadFile(path)
		if !pool.AppendCertsFromPEM(text) && path == file && file != "" {
			return nil, fmt.Errorf("--registry-ca %s is not a readable file with PEM certificates", file)
		}
	}
	return pool, nil
}

// isLoopback reports whether HOST or HOST:PORT is this machine.
func isLoopback(host string) bool {
	if i := strings.LastIndexByte(host, ':'); i > strings.LastIndexByte(host, ']') {
		host = host[:i]
	}
	addr, _ := netip.ParseAddr(strings.Trim(host, "[]"))
	return host == "localhost" || addr.IsLoopback()
}

// RoundTrip allows plain HTTP only where Docker does. The library would also use it for
// private networks.
func (r *registry) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.URL.Scheme != "https" && !r.insecure && !isLoopback(req.URL.Host) {
		return nil, errPlainHTTP
	}
	return r.transport.RoundTrip(req)
}

// explain adds the remedy to an error.
func (r *registry) explain(err error) error {
	host := r.repo.RegistryStr()
	status := 0
	if answer, ok := errors.AsType[*transport.Error](err); ok {
		status = answer.StatusCode
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	denied := status == http.StatusUnauthorized || status == http.StatusForbidden
	switch {
	case denied && r.anonymous:
		return fmt.Errorf("it is private or does not exist, and Docker's config.json has no credentials for %s; run `docker login %[1]s`: %w", host, err)
	case denied:
		return fmt.Errorf("%s refused the stored credentials for it; check the name, or run `docker login %[1]s` again: %w", host, err)
	case status == http.StatusNotFound:
		return fmt.Errorf("%s does not have it; check the name and the tag, and that it was pushed: %w", host, err)
	case status == http.StatusTooManyRequests:
		return fmt.Errorf("%s limits the rate of pulls; wait, or run `docker login %[1]s`: %w", host, err)
	case untrusted:
		return fmt.Errorf("the certificate of %s is not trusted; pass its CA with --registry-ca: %w", host, err)
	case errors.Is(err, http.ErrSchemeMismatch):
		return fmt.Errorf("%s does not speak TLS; --insecure-registry allows that: %w", host, err)
	}
	return err
}

// Blob implements source.
func (r *registry) Blob(ctx context.Context, digest string) (io.ReadCloser, error) {
	layer, err := r.puller.Layer(ctx, r.repo.Digest(digest))
	if err != nil {
		return nil, r.explain(err)
	}
	content, err := layer.Compressed()
	return content, r.explain(err)
}

func (r *registry) manifest(ctx context.Context, digest string) (_ io.ReadCloser, err error) {
	d := r.root
	if digest != d.Digest.String() {
		if d, err = r.puller.Get(ctx, r.repo.Digest(digest)); err != nil {
			return nil, r.explain(err)
		}
	}
	return io.NopCloser(bytes.NewReader(d.Manifest)), nil
}

// Close implements source.
func (r *registry) Close() { r.transport.CloseIdleConnections() }

// podman holds the credentials of `podman login`, which the library reads only if Docker has no configuration.
type podman struct{}

// Resolve implements authn.Keychain.
func (podman) Resolve(target authn.Resource) (authn.Authenticator, error) {
	settings, _ := os.UserConfigDir() // without it, that file is missing
	for _, path := range []string{os.Getenv("REGISTRY_AUTH_FILE"), os.Getenv("XDG_RUNTIME_DIR") + "/containers/auth.json", settings + "/containers/auth.json"} {
		text, err := textfile.ReadFile(path)
		if err != nil {
			continue
		}
		file, err := config.LoadFromReader(bytes.NewReader(text))
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
		for _, key := range []string{target.String(), target.RegistryStr(), strings.TrimPrefix(target.RegistryStr(), "index.")} {
			if c, ok := file.AuthConfigs[key]; ok {
				return authn.FromConfig(authn.AuthConfig{Username: c.Username, Password: c.Password, IdentityToken: c.IdentityToken}), nil
			}
		}
	}
	return authn.Anonymous, nil
}
