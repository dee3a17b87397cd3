// Package notify sends events to receivers: connections to HTTP and SMTP servers outside the cluster.
//
// A receiver's URL and headers often hold credentials. They are sealed before they are
// stored, and no error contains them. Each send is one attempt; package dispatch retries
// and dead-letters.
package notify

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"mime"
	"net/http"
	"net/mail"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/setting"
)

// credentials is the sealed part of a receiver.
type credentials struct {
	URL     string            `json:"url"`
	Headers map[string]string `json:"headers,omitempty"`
}

// SealName returns the name under which a receiver's credentials are sealed.
func SealName(e *clusterpb.Connection) string {
	return state.SealedConnection + e.GetApp() + "/" + e.GetName()
}

// Settings describes the settings of a receiver, with the values of e that are not sealed.
func Settings(e *clusterpb.Connection) setting.List { return settings(e, new(credentials)) }

func settings(e *clusterpb.Connection, c *credentials) setting.List {
	return setting.List{
		{Name: "url", Value: &c.URL, Max: 4 << 10, FromFile: true, NoFlag: true, Help: "the server's URL"},
		{Name: "header", Value: &c.Headers, Max: 8 << 10, FromFile: true, Help: "header of each request or email"},
		{Name: "method", Value: &e.Method, Choices: []string{http.MethodPost, http.MethodPut, http.MethodPatch}, Help: "HTTP method, if it is not POST"},
		{Name: "contentType", Value: &e.ContentType, Validate: checkContentType, Help: "media type of the payload"},
		{Name: "body", Value: &e.Body, Max: 32 << 10, Validate: checkTemplate, FromFile: true, Help: "template to send instead of the event's payload"},
		{Name: "mailFrom", Value: &e.From, Validate: checkAddress, Help: "sender of the email"},
		{Name: "mailTo", Value: &e.To, Validate: checkAddress, Help: "recipients of the email, as addresses or templates"},
		{Name: "mailSubject", Value: &e.Subject, Validate: checkTemplate, Help: "template of the email's subject"},
	}
}

// Parse completes a connection from user input, which includes its URL. For a receiver, it
// validates the settings, applies the defaults and returns the credentials, which the caller must
// seal under [SealName] and store in Sealed. For an engine it returns nil.
func Parse(e *clusterpb.Connection, in setting.Input) (secret []byte, err error) {
	var c credentials
	list := settings(e, &c)
	if err := list.Read(in); err != nil {
		return nil, err
	}
	e.Url = c.URL
	if !state.IsReceiver(e) {
		for _, s := range list[1:] {
			if s.IsSet() {
				return nil, fmt.Errorf("%s applies only to HTTP and SMTP connections", in.Spell(s))
			}
		}
		return nil, nil
	}
	spell := func(name string) string {
		s, _ := list.Find(name)
		return in.Spell(s)
	}
	u, err := url.Parse(c.URL)
	switch {
	case err != nil || u.Hostname() == "": // err would quote the URL
		return nil, fmt.Errorf("%s: want a URL such as https://HOST/PATH or smtp://USER:PASSWORD@HOST:587, with special characters percent-encoded", spell("url"))
	case e.PasswordSecret+e.KeySecret+e.Ca+e.Certificate != "":
		return nil, errors.New("an HTTP or SMTP connection takes no secrets or certificates; put its credentials in the URL or a header")
	case isMail(u) && (e.From == "" || len(e.To) == 0):
		return nil, fmt.Errorf("an SMTP connection needs %s and %s", spell("mailFrom"), spell("mailTo"))
	case isMail(u) && e.Method != "":
		return nil, fmt.Errorf("%s applies only to HTTP connections", spell("method"))
	case u.Scheme == insecureSMTP && u.User != nil:
		return nil, errors.New("a password needs TLS: use smtp:// or smtps://")
	case isMail(u):
		e.ContentType = cmp.Or(e.ContentType, "text/plain")
		e.Subject = cmp.Or(e.Subject, "Event {{id}}")
	case e.From != "" || len(e.To) > 0 || e.Subject != "":
		return nil, fmt.Errorf("%s, %s and %s apply only to SMTP connections", spell("mailFrom"), spell("mailTo"), spell("mailSubject"))
	case e.Body != "":
		e.ContentType = cmp.Or(e.ContentType, "application/json")
	}
	if sample, _ := new(Event).render(e.Body, e.ContentType); e.Body != "" && syntaxOf(e.ContentType) == "json" && !json.Valid([]byte(sample)) {
		return nil, fmt.Errorf("%s is not valid JSON; fix it, or set %s", spell("body"), spell("contentType"))
	}
	e.Url = u.Scheme + "://" + u.Host
	e.HeaderNames = slices.Sorted(maps.Keys(c.Headers))
	for name, value := range c.Headers {
		if strings.EqualFold(name, "Content-Type") {
			return nil, fmt.Errorf("set Content-Type with %s", spell("contentType"))
		}
		if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return nil, fmt.Errorf("%s: a name or value contains an invalid character", spell("header"))
		}
	}
	return json.Marshal(c)
}

// insecureSMTP is the scheme for a local relay without a valid certificate.
const insecureSMTP = "smtp+insecure"

func defaultPort(scheme string) int {
	return map[string]int{"http": 80, "https": 443, "smtp": 587, "smtps": 465, insecureSMTP: 25}[scheme]
}

func isMail(u *url.URL) bool { return strings.HasPrefix(u.Scheme, "smtp") }

func checkContentType(text string) error {
	if media, _, err := mime.ParseMediaType(text); err != nil || !strings.Contains(media, "/") || !httpguts.ValidHeaderFieldValue(text) {
		return fmt.Errorf("%q is not a media type such as text/html", text)
	}
	return nil
}

func checkAddress(text string) error {
	if strings.Contains(text, "{{") {
		return checkTemplate(text)
	}
	if _, err := mail.ParseAddress(text); err != nil {
		return fmt.Errorf("%q is not an email address: %w", text, err)
	}
	return nil
}
