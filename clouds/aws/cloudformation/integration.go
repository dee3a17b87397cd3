package cloudformation

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"embed"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// This file turns an integration that is not Lambda's proxy into a function. Such an integration maps a
// request with templates, and sends it to a service, a function or a server. The function gets its role.

//go:embed integration/*.mjs integration/package.json integration/package-lock.json
var integrationCode embed.FS

// API Gateway's default and minimum for the timeout, in milliseconds.
const (
	gatewayTimeout    = 29_000
	minGatewayTimeout = 50
)

// toText is the content handling that turns a binary body into Base64.
const toText = "CONVERT_TO_TEXT"

// integration is what integration/index.mjs reads.
type integration struct {
	// Type is aws, aws_proxy, http, http_proxy or mock, or websocket for the function that chooses among Routes.
	Type string `json:"type"`
	// Subtype names the action of an HTTP API's integration with a service, as in SQS-SendMessage.
	Subtype string `json:"subtype,omitempty"`
	// Path follows the address of the Service, and may have a query.
	Service string `json:"service,omitempty"`
	Action  string `json:"action,omitempty"`
	Path    string `json:"path,omitempty"`

	Method      string                `json:"method,omitempty"`
	TimeoutMs   int                   `json:"timeoutMs"`
	ToText      bool                  `json:"toText,omitempty"`
	Passthrough string                `json:"passthrough,omitempty"`
	Parameters  map[string]string     `json:"parameters,omitempty"`
	Templates   map[string]string     `json:"templates,omitempty"`
	Responses   []integrationResponse `json:"responses,omitempty"`

	// WebSocket means that it gets the events of a WebSocket API. Selection then chooses among the Templates or the Routes.
	WebSocket bool                   `json:"websocket,omitempty"`
	Selection string                 `json:"selection,omitempty"`
	Routes    map[string]socketRoute `json:"routes,omitempty"`

	// callee is the function that it invokes, or nil.
	callee *function
}

// integrationResponse is the default if it has no Pattern. In a WebSocket API, it has a Selection instead of a Status.
type integrationResponse struct {
	Pattern    string            `json:"pattern,omitempty"`
	ToText     bool              `json:"toText,omitempty"`
	Status     int               `json:"status,omitempty"`
	Selection  string            `json:"selection,omitempty"`
	Parameters map[string]string `json:"parameters,omitempty"`
	Templates  map[string]string `json:"templates,omitempty"`
}

// anyOf returns the first value that n has. A method, a resource of an HTTP API and OpenAPI spell each key differently.
func anyOf(n *node, keys string) *node {
	for key := range strings.FieldsSeq(keys) {
		if value := n.get(key); value != nil {
			return value
		}
	}
	return nil
}

// mappedBackend returns the backend for the integration n. If Covey cannot do its work, it leaves out the owner.
// The function is named after label.
func (t *translator) mappedBackend(a *api, label string, n, owner *node) *backend {
	uri := anyOf(n, "Uri IntegrationUri uri")
	credentials := anyOf(n, "Credentials CredentialsArn credentials")
	in := &integration{
		Type:    strings.ToLower(anyOf(n, "Type IntegrationType type").text()),
		Subtype: anyOf(n, "IntegrationSubtype integrationSubtype").text(),
	}
	obstacle := cmp.Or(t.obstacleIn(n, uri, credentials), in.setTarget(uri))
	if obstacle == "" {
		obstacle = cmp.Or(in.readRequest(n), in.readResponses(t, n))
	}
	if obstacle == "" && in.sendsSMS() {
		obstacle = "it sends a text message to a phone"
	}
	if obstacle == "" && a.socket != nil {
		obstacle = in.readSocketParts(t, a.socket, n)
	}
	if obstacle != "" {
		t.breakOff(owner, "Covey cannot run this integration, because %s; do that work in a function, with the type AWS_PROXY", obstacle)
		return new(backend)
	}
	if in.Service == "lambda" {
		if in.callee = t.functionOf(functionIn(uri), owner); in.callee == nil {
			return new(backend)
		}
		in.Path = "2015-03-31/functions/" + in.callee.name + "/invocations"
	}
	f := t.integrationFunction(t.claim(n, "function", a.name+"-"+label, ""), in)
	f.at = n
	if strings.HasPrefix(in.Type, "http") {
		t.setServer(f, uri)
	}
	t.lendRole(f, in, credentials)
	t.note(Differs, n, "a function does the work of this integration, with libraries from npm; see docs/guides/from-aws.md for what differs")
	return &backend{function: f, payload: "1.0", mapped: true}
}

// A template may list the stage variables, as the console's does, and then finds none. It must not depend on one.
var (
	allVariables  = regexp.MustCompile(`stageVariables\.(keySet\(|get\(\$)`)
	namedVariable = regexp.MustCompile(`stageVariables[.\[]`)
)

// obstacleIn says why an integration cannot be carried over whatever its target, or returns "".
func (t *translator) obstacleIn(n, uri, credentials *node) string {
	if connection := anyOf(n, "ConnectionType connectionType"); connection != nil && !connection.accept("INTERNET") {
		return "it needs a VPC link"
	}
	if strings.HasSuffix(credentials.peek(), ":user/*") {
		return "it acts with its caller's credentials"
	}
	for scalar := range n.scalars() {
		if !t.spend(nodeCost + len(scalar.value)) {
			break
		}
		if namedVariable.MatchString(allVariables.ReplaceAllString(scalar.value, "")) {
			return "it uses stage variables"
		}
		if strings.HasPrefix(strings.ToLower(scalar.key), "contenthandling") && !scalar.accept(toText) {
			return "it converts bodies to binary"
		}
		for _, h := range t.holesIn(scalar.value) {
			isReference := scalar == uri || scalar == credentials || scalar == n.child("ApiId")
			if !isReference && (h.resource != nil || h.cause == secret) {
				return "it needs " + h.what
			}
		}
	}
	return ""
}

// serviceURI allows for the variable that API Gateway itself replaces.
var serviceURI = regexp.MustCompile(`^arn:[^:]+:apigateway:(?:\$\{AWS::Region\}|[^:]*):([a-z0-9-]+):(action|path)/(.*)$`)

// servedActions lists the services that an integration can call. An empty list stands for all actions that Covey has.
func servedActions() map[string][]string {
	return map[string][]string{
		"dynamodb": nil, "lambda": nil, "s3": nil, "sns": nil, "sqs": nil,
		"events": {"PutEvents"}, "kinesis": {"PutRecord", "PutRecords", "GetShardIterator", "GetRecords", "ListShards", "DescribeStream"},
	}
}

// setTarget reads which service the integration calls. It returns an obstacle, or "".
func (in *integration) setTarget(uri *node) string {
	switch {
	case in.Subtype != "":
		service, action, _ := strings.Cut(in.Subtype, "-")
		in.Service = strings.Replace(strings.ToLower(service), "eventbridge", "events", 1)
		in.Action = action
		if !slices.Contains([]string{"events", "kinesis", "sqs"}, in.Service) {
			return "Covey has no " + service
		}
	case in.Type == "aws":
		parts := serviceURI.FindStringSubmatch(strings.TrimSpace(uri.symbolic()))
		if parts == nil {
			return "its URI names no service in the usual form"
		}
		in.Service = parts[1]
		if parts[2] == "action" {
			action, query, _ := strings.Cut(parts[3], "&")
			in.Action = action
			in.Path = strings.TrimSuffix("?"+query, "?")
		} else {
			in.Path = strings.TrimLeft(parts[3], "/")
		}
	case in.Type == "mock", strings.HasPrefix(in.Type, "http") && uri != nil:
		return ""
	default:
		return fmt.Sprintf("its type is %q, or it has no URI", strings.ToUpper(in.Type))
	}
	actions, served := servedActions()[in.Service]
	usesPaths := in.Service == "s3" || in.Service == "lambda"
	listed := actions == nil || slices.Contains(actions, in.Action)
	switch {
	case !served:
		return "Covey has no " + in.Service
	case in.Service != "lambda" && hasHole(in.Path+in.Action):
		return "its URI has a value that only AWS knows"
	case in.Action != "" && (usesPaths || !listed):
		return fmt.Sprintf("Covey has no action %s:%s", in.Service, in.Action)
	}
	return ""
}

var (
	requestTarget  = regexp.MustCompile(`^integration\.request\.(header|querystring|path)\..+$`)
	responseTarget = regexp.MustCompile(`^method\.response\.header\..+$`)
	// mappingSource matches the expressions that Exchange.value evaluates.
	mappingSource = regexp.MustCompile(`(?s)^('.*'|true|false|context\..+|(method|route)\.request\.(body.*|(header|querystring|path)\..+)|integration\.response\.(body.*|header\..+))$`)
)

// readRequest returns an obstacle, or "".
func (in *integration) readRequest(n *node) string {
	in.Method = strings.ToUpper(anyOf(n, "IntegrationHttpMethod IntegrationMethod httpMethod").text())
	in.TimeoutMs = max(anyOf(n, "TimeoutInMillis timeoutInMillis").number(gatewayTimeout), minGatewayTimeout)
	in.ToText = anyOf(n, "ContentHandling ContentHandlingStrategy contentHandling").accept(toText)
	in.Parameters = textsByKey(anyOf(n, "RequestParameters requestParameters"))
	anyOf(n, "PayloadFormatVersion payloadFormatVersion").accept("1.0", "1")
	if anyOf(n, "ResponseParameters responseParameters") != nil {
		return "it maps the response of an HTTP API"
	}
	if in.Subtype != "" {
		return ""
	}
	in.Passthrough = strings.ToLower(cmp.Or(anyOf(n, "PassthroughBehavior passthroughBehavior").text(), "when_no_match"))
	in.Templates = textsByKey(anyOf(n, "RequestTemplates requestTemplates"))
	return unknownMapping(in.Parameters, requestTarget)
}

func (in *integration) sendsSMS() bool {
	_, mapped := in.Parameters["integration.request.querystring.PhoneNumber"]
	for _, template := range in.Templates {
		mapped = mapped || strings.Contains(template, "PhoneNumber=")
	}
	return in.Service == "sns" && mapped
}

// readResponses returns an obstacle, or "".
func (in *integration) readResponses(t *translator, n *node) string {
	all := n.get("IntegrationResponses").list()
	byPattern := n.get("responses").entries()
	for _, each := range slices.Concat(all, byPattern) {
		response := integrationResponse{
			Pattern:    anyOf(each, "SelectionPattern selectionPattern").text(),
			ToText:     anyOf(each, "ContentHandling contentHandling").accept(toText),
			Status:     anyOf(each, "StatusCode statusCode").number(200),
			Parameters: textsByKey(anyOf(each, "ResponseParameters responseParameters")),
			Templates:  textsByKey(anyOf(each, "ResponseTemplates responseTemplates")),
		}
		if all == nil && each.key != "default" {
			response.Pattern = each.key
		}
		if obstacle := unknownMapping(response.Parameters, responseTarget); obstacle != "" {
			return obstacle
		}
		// The shapes ignore all of a response, because that of a proxy has no effect.
		for _, unread := range each.unread() {
			t.leaveOut(unread, noSuchSetting)
		}
		in.Responses = append(in.Responses, response)
	}
	return ""
}

func textsByKey(n *node) map[string]string {
	all := map[string]string{}
	for _, entry := range n.entries() {
		all[entry.key] = entry.text()
	}
	return all
}

// unknownMapping describes the first parameter that the function could not map, or returns "".
func unknownMapping(parameters map[string]string, target *regexp.Regexp) string {
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		if !target.MatchString(name) || !mappingSource.MatchString(parameters[name]) {
			return fmt.Sprintf("it maps %s to %s", parameters[name], name)
		}
	}
	return ""
}

// integrationFunction adds the function, its description, and the code that all such functions share.
// The names of the files depend on their content, so two profiles can share the folder.
func (t *translator) integrationFunction(name string, in *integration) *function {
	files := map[string]string{}
	entries, _ := integrationCode.ReadDir("integration") // it is embedded
	for _, entry := range entries {
		content, _ := integrationCode.ReadFile("integration/" + entry.Name())
		files[entry.Name()] = string(content)
	}
	dir := fmt.Sprintf("%s/integrations-%.4x", inlineFolder, sha256.Sum256(fmt.Append(nil, files)))
	var description bytes.Buffer
	encoder := json.NewEncoder(&description)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	_ = encoder.Encode(in) // it has only strings and numbers
	file := fmt.Sprintf("%s-%.4x.json", name, sha256.Sum256(description.Bytes()))
	files[file] = description.String()
	for name, content := range files {
		t.spend(len(content))
		t.Code[path.Join(dir, name)] = content
	}
	f := t.addNodeFunction(name, dir)
	f.env.set("INTEGRATION", file)
	if in.TimeoutMs > gatewayTimeout {
		f.settings.set("timeout", seconds(in.TimeoutMs/1000+1))
	}
	return f
}

// setServer gives the function its server's address. One that the templates do not state becomes a secret.
func (t *translator) setServer(f *function, uri *node) {
	const variable = "INTEGRATION_URI"
	if address := uri.symbolic(); hasHole(address) {
		t.giveSecret(f, variable, uri, ownSecret(f, uri, variable, "the address that replaces "+t.describeHoles(address)))
	} else {
		f.env.set(variable, address)
	}
	t.note(Differs, uri, "%s reaches only the internet; if this server has a private address, list it under network", f.name)
}

// lendRole gives the function what the integration may do on AWS.
func (t *translator) lendRole(f *function, in *integration, credentials *node) {
	role := t.roleOf(credentials)
	switch {
	case in.Service == "":
	case in.callee != nil && credentials == nil: // as for a proxy, a route needs no Lambda::Permission
		f.allowSend(target{"function", in.callee.name})
	case role != nil:
		f.role = role
	default:
		t.note(Fails, cmp.Or(credentials, f.at), "no template defines the role of %s, so it may do nothing; "+
			"import that template too, or list its permissions in covey.yaml", f.name)
	}
}
