package cloudformation

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/events/route"
)

// corsPolicy holds the values of CORS's response headers.
type corsPolicy struct {
	origins, methods, headers, expose []string
	credentials                       bool
	maxAge                            int
}

// splitList splits values such as "'GET, POST'".
func splitList(texts ...string) (all []string) {
	for _, text := range texts {
		all = append(all, strings.FieldsFunc(text, func(c rune) bool { return strings.ContainsRune(`,'" `, c) })...)
	}
	return all
}

// corsSettings returns a route's settings, or nil if no origin is allowed.
func (t *translator) corsSettings(at *node, c corsPolicy) *mapping {
	if len(c.origins) == 0 {
		return nil
	}
	if slices.Contains(c.origins, "*") && c.credentials {
		c.credentials = false
		t.note(Differs, at, "browsers send no credentials to the origin *, so that setting is dropped; name the origins to use it")
	}
	settings := new(mapping)
	if len(c.origins) == 1 {
		settings.set("cors", c.origins[0])
	} else {
		settings.set("cors", c.origins)
	}
	if !slices.Contains(c.methods, "*") {
		settings.set("corsMethods", splitList(strings.ToUpper(strings.Join(c.methods, ","))))
	}
	if !slices.Contains(c.headers, "*") {
		settings.set("corsHeaders", c.headers)
	}
	settings.set("corsExpose", c.expose)
	settings.set("corsCredentials", c.credentials)
	settings.set("corsMaxAge", seconds(c.maxAge))
	return settings
}

// applyCORS copies the settings to a route. By default, Covey allows the route's own method.
func applyCORS(settings, cors *mapping, method string) {
	for _, key := range cors.keys {
		methods, _ := cors.get(key).([]string)
		if key != "corsMethods" || !slices.Contains(methods, method) && !slices.Contains(methods, "ANY") {
			settings.put(key, cors.get(key))
		}
	}
}

// samCORS reads the Cors of a REST API.
func (t *translator) samCORS(n *node) *mapping {
	if n.isScalar() {
		return t.corsSettings(n, corsPolicy{origins: splitList(n.text())})
	}
	maxAge, _ := strconv.Atoi(strings.Trim(n.get("MaxAge").text(), "'")) // browsers ignore an invalid one too
	return t.corsSettings(n, corsPolicy{
		origins: splitList(n.get("AllowOrigin").text()), methods: splitList(n.get("AllowMethods").text()),
		headers: splitList(n.get("AllowHeaders").text()), credentials: n.get("AllowCredentials").flag(false), maxAge: maxAge,
	})
}

// corsConfiguration reads the settings of an HTTP API or a function's URL. OpenAPI starts the keys in lower case.
func (t *translator) corsConfiguration(n *node) *mapping {
	if n.accept("true") {
		return t.corsSettings(n, corsPolicy{origins: []string{"*"}})
	} else if n.isScalar() && !n.accept("false") {
		return t.samCORS(n)
	}
	var c corsPolicy
	for _, entry := range n.entries() {
		switch strings.ToLower(entry.key) {
		case "alloworigins":
			c.origins = splitList(entry.texts()...)
		case "allowmethods":
			c.methods = splitList(entry.texts()...)
		case "allowheaders":
			c.headers = splitList(entry.texts()...)
		case "exposeheaders":
			c.expose = splitList(entry.texts()...)
		case "allowcredentials":
			c.credentials = entry.flag(false)
		case "maxage":
			c.maxAge = entry.number(0)
		}
	}
	return t.corsSettings(n, c)
}

// The IDs of AWS's response headers policies.
const (
	simpleCORS                = "60669652-455b-4ae9-85a4-c4c02393f86c"
	simpleCORSWithSecurity    = "e61eb60c-9c35-4d20-a928-2b84e02af89c"
	preflightCORS             = "5cc3b908-e619-4b99-88e5-2cf7f45965bd"
	preflightCORSWithSecurity = "eaab4381-ed33-4a86-88ca-d9558dc6cd63"
	onlySecurity              = "67f7725c-6f97-4210-82d7-5512b31e9d03"
)

// harmlessHeader stands for no header, since an empty list allows all. Browsers send it without asking.
const harmlessHeader = "Accept"

// behaviorCORS reads the response headers policy with an ID. overrides means that it replaces the origin's headers.
func (t *translator) behaviorCORS(id *node) (settings *mapping, overrides bool) {
	if r := t.resourceIn(id.peek()); r != nil && r.typeName == "AWS::CloudFront::ResponseHeadersPolicy" {
		config := r.property("ResponseHeadersPolicyConfig").child("CorsConfig")
		return t.policyCORS(config), config.get("OriginOverride").flag(false)
	}
	if slices.Contains([]string{simpleCORSWithSecurity, preflightCORSWithSecurity, onlySecurity}, id.peek()) {
		t.note(LeftOut, id, noHeaders)
	}
	switch id.peek() {
	case "", onlySecurity:
	case simpleCORS, simpleCORSWithSecurity: // only what needs no preflight
		settings = t.corsSettings(id, corsPolicy{origins: []string{"*"}, methods: []string{"GET", "HEAD", "POST"}, headers: []string{harmlessHeader}})
	case preflightCORS, preflightCORSWithSecurity:
		settings = t.corsSettings(id, corsPolicy{origins: []string{"*"}, expose: []string{"*"}})
	default:
		t.note(Fails, id, "its policy is in no imported template; if that has CORS, import its stack too, or set cors on the routes")
	}
	return settings, false
}

// policyCORS reads the CorsConfig of a response headers policy, which may be nil.
func (t *translator) policyCORS(config *node) *mapping {
	items := func(key string) (all []string) {
		for _, item := range config.get(key, "Items").list() {
			all = append(all, item.symbolic())
		}
		return all
	}
	c := corsPolicy{
		methods: items("AccessControlAllowMethods"), headers: items("AccessControlAllowHeaders"), expose: items("AccessControlExposeHeaders"),
		credentials: config.get("AccessControlAllowCredentials").flag(false), maxAge: config.get("AccessControlMaxAgeSec").number(0),
	}
	if slices.Contains(c.methods, "ALL") {
		c.methods = nil
	}
	for i, name := range c.headers {
		if name != "*" && strings.Contains(name, "*") {
			t.note(Fails, config, "Covey cannot allow the headers %s; name each in the policy, or as corsHeaders on the routes", name)
			c.headers[i] = harmlessHeader
		}
	}
	for _, origin := range items("AccessControlAllowOrigins") {
		spellings := []string{origin}
		if origin != "*" && !strings.Contains(origin, "://") {
			spellings = []string{"https://" + origin, "http://" + origin}
		}
		if hasHole(origin) || (&route.CORS{Origins: spellings}).Validate() != nil {
			t.note(Fails, config, "Covey cannot allow the origin %s; set cors on the routes, as in https://example.com or https://*.example.com", origin)
			continue
		}
		c.origins = append(c.origins, spellings...)
	}
	return t.corsSettings(config, c)
}

// furtherOrigin matches how CDK and the Serverless Framework allow more than one origin in a response template.
var furtherOrigin = regexp.MustCompile(`\$origin(?: == |\.matches\()"([^"]+)"`)

// mockCORS reads the fixed response to a preflight request.
func (t *translator) mockCORS(parameters, templates *node) *mapping {
	var c corsPolicy
	for _, header := range parameters.entries() {
		switch strings.TrimPrefix(strings.ToLower(header.key), "method.response.header.access-control-") {
		case "allow-origin":
			c.origins = splitList(header.text())
		case "allow-methods":
			c.methods = splitList(header.text())
		case "allow-headers":
			c.headers = splitList(header.text())
		case "expose-headers":
			c.expose = splitList(header.text())
		case "allow-credentials":
			c.credentials = slices.Contains(splitList(header.text()), "true")
		case "max-age":
			c.maxAge, _ = strconv.Atoi(strings.Trim(header.text(), "'")) // browsers ignore an invalid one too
		case "method.response.header.vary":
		default:
			t.leaveOut(header, "Covey answers preflight requests itself, without this header; check that clients do not need it")
		}
	}
	for _, template := range templates.entries() {
		for _, match := range furtherOrigin.FindAllStringSubmatch(template.text(), -1) {
			origin := strings.NewReplacer("[.]", ".", ".+", "*", ".*", "*").Replace(match[1])
			if t.spend(len(c.origins)) && !slices.Contains(c.origins, origin) {
				c.origins = append(c.origins, origin)
			}
		}
	}
	return t.corsSettings(parameters, c)
}
