package s3

import (
	"encoding/xml"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// maxCORS limits a bucket's rules, which every node holds in memory.
const maxCORS = 4 << 10

type corsConfiguration struct {
	XMLName xml.Name   `xml:"CORSConfiguration"`
	Rules   []corsRule `xml:"CORSRule"`
}

type corsRule struct {
	ID                                                        string `xml:",omitempty"`
	AllowedOrigin, AllowedMethod, AllowedHeader, ExposeHeader []string
	MaxAgeSeconds                                             *int
}

// anyOrigin is the rule of a bucket that has none. It is safe because browsers never add
// credentials for a bucket on their own: a page needs a signature anyway.
func anyOrigin() corsRule {
	all := []string{"*"}
	return corsRule{
		AllowedOrigin: all, AllowedMethod: []string{"GET", "HEAD", "PUT", "POST", "DELETE"}, AllowedHeader: all,
		ExposeHeader: []string{"ETag", "*"}, MaxAgeSeconds: new(600),
	}
}

// corsRules returns the rules that were set for the bucket, or nil.
func (c *call) corsRules() []corsRule {
	var stored corsConfiguration
	_ = xml.Unmarshal([]byte(c.cfg.Buckets.CORS(c.at.App, c.at.Name)), &stored) // fails only if it is empty
	return stored.Rules
}

// allowOrigin lets a page read the response, if the bucket's rules allow that.
func (c *call) allowOrigin() {
	c.w.Header().Set("Vary", "Origin")
	if c.r.Header.Get("Origin") != "" {
		c.applyCORS(c.corsRules(), c.r.Method, nil)
	}
}

func (c *call) preflight() error {
	method := c.r.Header.Get("Access-Control-Request-Method")
	rules := c.corsRules()
	if method == "" || c.r.Header.Get("Origin") == "" {
		return refuse(http.StatusBadRequest, "BadRequest", "A preflight request needs Origin and Access-Control-Request-Method.")
	}
	if method == http.MethodPost && c.key == "" {
		rules = nil // only the form's fields tell the app, and any page can submit a form
	}
	headers := strings.Fields(strings.ReplaceAll(c.r.Header.Get("Access-Control-Request-Headers"), ",", " "))
	c.w.Header().Set("Vary", "Origin, Access-Control-Request-Method, Access-Control-Request-Headers")
	if !c.applyCORS(rules, method, headers) {
		return refuse(http.StatusForbidden, "AccessForbidden", "The bucket's CORS rules do not allow this origin, method or header.")
	}
	return c.empty(http.StatusOK)
}

// applyCORS sets the headers of the first matching rule, and reports whether there is one.
func (c *call) applyCORS(rules []corsRule, method string, headers []string) bool {
	if rules == nil {
		rules = []corsRule{anyOrigin()}
	}
	h := c.w.Header()
	origin := c.r.Header.Get("Origin")
	for _, rule := range rules {
		forbidden := func(name string) bool { return !matchesAny(rule.AllowedHeader, name) }
		if !matchesAny(rule.AllowedOrigin, origin) || !slices.Contains(rule.AllowedMethod, method) || slices.ContainsFunc(headers, forbidden) {
			continue
		}
		h.Set("Access-Control-Allow-Origin", "*")
		if !slices.Contains(rule.AllowedOrigin, "*") {
			h.Set("Access-Control-Allow-Origin", origin)
			h.Set("Access-Control-Allow-Credentials", "true")
		}
		for name, list := range map[string][]string{"Allow-Methods": rule.AllowedMethod, "Allow-Headers": headers, "Expose-Headers": rule.ExposeHeader} {
			if len(list) > 0 {
				h.Set("Access-Control-"+name, strings.Join(list, ", "))
			}
		}
		if rule.MaxAgeSeconds != nil {
			h.Set("Access-Control-Max-Age", strconv.Itoa(*rule.MaxAgeSeconds))
		}
		return true
	}
	return false
}

// matchesAny compares text with patterns that may contain one asterisk, ignoring case.
func matchesAny(patterns []string, text string) bool {
	text = strings.ToLower(text)
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		prefix, suffix, wildcard := strings.Cut(strings.ToLower(pattern), "*")
		rest, ok := strings.CutPrefix(text, prefix)
		restFits := wildcard || rest == ""
		return ok && restFits && strings.HasSuffix(rest, suffix)
	})
}

func (c *call) getCORS() error {
	rules := c.corsRules()
	if rules == nil {
		return refuse(http.StatusNotFound, "NoSuchCORSConfiguration", "The bucket has no CORS rules, so it allows every origin.")
	}
	return c.reply(http.StatusOK, corsConfiguration{Rules: rules})
}

func (c *call) putCORS() error {
	var in corsConfiguration
	if err := c.document(&in, maxSetting); err != nil {
		return err
	}
	unknown := func(method string) bool { return !slices.Contains(anyOrigin().AllowedMethod, method) }
	for _, rule := range in.Rules {
		if len(rule.AllowedOrigin) == 0 || len(rule.AllowedMethod) == 0 || slices.ContainsFunc(rule.AllowedMethod, unknown) {
			return refuse(http.StatusBadRequest, "InvalidRequest", "A CORS rule needs origins, and methods out of GET, HEAD, PUT, POST and DELETE.")
		}
	}
	document, err := xml.Marshal(in)
	switch {
	case err != nil || len(in.Rules) == 0:
		return errXML
	case len(document) > maxCORS:
		return invalidArgument(fmt.Sprintf("The CORS rules take %d bytes, and the limit is %d.", len(document), maxCORS))
	}
	return c.cfg.Buckets.SetCORS(c.ctx(), c.at.App, c.at.Name, string(document))
}

func (c *call) deleteCORS() error {
	if err := c.cfg.Buckets.SetCORS(c.ctx(), c.at.App, c.at.Name, ""); err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}
