// Package passon sends the requests of functions to those services of AWS that Covey lacks, through
// a connection that names them.
//
// It builds each request anew. The function supplies an operation and its input; the connection and a
// table of AWS's endpoints decide the host, the region and the key. The key is stored sealed, and no
// response or error contains it. The caller authenticates the function and checks its permission.
// See docs/internals/platforms.md.
package passon

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/notify"
	"github.com/covey-dev/covey/internal/setting"
)

// scheme starts the URL of such a connection. Its region follows.
const scheme = "aws://"

var (
	regionName = regexp.MustCompile(`^[a-z0-9]+(-[a-z0-9]+){0,4}$`)
	// commercialRegion matches the regions whose hosts the table has. China's and the governments' differ.
	commercialRegion = regexp.MustCompile(`^(af|ap|ca|eu|il|me|mx|sa|us)-[a-z]+-\d$`)
	keyID            = regexp.MustCompile(`^[\w.-]+$`)
)

// accessKey is the sealed part of a connection.
type accessKey struct {
	ID     string `json:"id"`
	Secret string `json:"secret"`
}

// IsURL reports whether a connection with this URL passes services on.
func IsURL(text string) bool { return strings.HasPrefix(text, scheme) }

// Command returns the command that creates a connection for services.
func Command(app string, services ...string) string {
	return fmt.Sprintf("covey connection create %s/aws aws://REGION --service %s --access-key-id ID --secret-access-key @FILE", app, strings.Join(services, " --service "))
}

// Settings describes the settings of all connections, with the values of c that are not sealed.
func Settings(c *clusterpb.Connection) setting.List {
	return append(notify.Settings(c), settings(c, new(accessKey))...)
}

func settings(c *clusterpb.Connection, key *accessKey) setting.List {
	return setting.List{
		{Name: "service", Value: &c.Services, Validate: CheckService, Help: "signing name of an AWS service to pass on, such as ses"},
		{Name: "accessKeyId", Value: &key.ID, Max: 128, FromFile: true, Help: "ID of the access key that signs the requests to AWS"},
		{Name: "secretAccessKey", Value: &key.Secret, FromFile: true, Help: "that key's secret"},
		{Name: "endpoint", Value: &c.Endpoint, Validate: checkEndpoint, Help: "URL of a compatible server, in place of AWS"},
	}
}

// Parse is [notify.Parse] for all connections. It also returns the credentials of one that passes services on.
func Parse(c *clusterpb.Connection, in setting.Input) (secret []byte, err error) {
	if secret, err = notify.Parse(c, in); err != nil {
		return nil, err
	}
	var key accessKey
	list := settings(c, &key)
	if err := list.Read(in); err != nil {
		return nil, err
	}
	region, forAWS := strings.CutPrefix(c.GetUrl(), scheme)
	for _, s := range list {
		if !forAWS && s.IsSet() {
			return nil, fmt.Errorf("%s applies only to a connection to aws://REGION", in.Spell(s))
		}
		if forAWS && !s.IsSet() && s.Name != "endpoint" {
			return nil, fmt.Errorf("a connection to AWS needs %s; create it with `%s`", in.Spell(s), Command("APP", "NAME"))
		}
	}
	switch {
	case !forAWS:
		return secret, nil
	case !regionName.MatchString(region): // the error must not quote a URL that holds a key
		return nil, errors.New("the URL must be aws://REGION, such as aws://eu-west-1")
	case c.GetEndpoint() == "" && !commercialRegion.MatchString(region):
		return nil, fmt.Errorf("%s is not one of AWS's commercial regions; give the server's URL as the endpoint", region)
	case !keyID.MatchString(key.ID):
		return nil, errors.New("the access key's ID may contain only letters, digits, dots, dashes and underscores")
	case c.GetEndpoint() == "" && strings.HasPrefix(key.ID, "ASIA"):
		return nil, errors.New("that access key is temporary; create one for an IAM user")
	case c.GetPasswordSecret()+c.GetKeySecret()+c.GetCertificate() != "":
		return nil, errors.New("a connection to AWS takes no secrets and no client certificate, only an access key")
	case c.GetCa() != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(c.GetCa())):
		return nil, errors.New("the CA is not a PEM certificate")
	}
	c.Endpoint = strings.TrimSuffix(c.GetEndpoint(), "/")
	c.Services = slices.Compact(slices.Sorted(slices.Values(c.GetServices())))
	return json.Marshal(key)
}

func checkEndpoint(text string) error {
	u, err := url.Parse(text)
	isHTTP := err == nil && (u.Scheme == "https" || u.Scheme == "http")
	if !isHTTP || u.Hostname() == "" || strings.TrimSuffix(text, "/") != u.Scheme+"://"+u.Host {
		return errors.New("want https://HOST[:PORT] or http://HOST[:PORT]")
	}
	return nil
}
