package cloudformation

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/covey-dev/covey/internal/shellword"
)

// askConnection tells the user to create a connection, and returns its name. The file cannot hold one, because its URL and headers are secret.
func (t *translator) askConnection(at *node, wanted, arguments string) string {
	name := t.claim(at, "connection", wanted, "")
	t.connections = append(t.connections, name)
	t.note(Supply, at, "run `covey connection create %s/%s %s`", t.App, name, arguments)
	return name
}

func (t *translator) apiDestination(r *resource) {
	if !r.properties.get("HttpMethod").accept("POST") {
		t.leaveOut(r.properties, "a connection sends only POST requests; call the server from a function")
		r.properties = nil
	}
}

func (t *translator) eventConnection(r *resource) {
	if !r.properties.get("AuthorizationType").accept("BASIC", "API_KEY") {
		t.leaveOut(r.properties, "a connection has fixed credentials, and cannot use OAuth; call the server from a function")
	}
}

// destinationTarget translates a rule's target that is an API destination. Each gets a connection, which also holds its body.
func (t *translator) destinationTarget(rule *resource, n *node, destination *resource) {
	arguments := shellword.Quote(t.describeHoles(destination.properties.get("InvocationEndpoint").peek())) + " --header NAME=CREDENTIAL"
	for _, header := range n.get("HttpParameters", "HeaderParameters").entries() {
		header.dismiss() // it is only shown
		arguments += " --header " + shellword.Quote(header.key+"="+t.describeHoles(header.peek()))
	}
	if transformer := n.get("InputTransformer"); transformer != nil {
		body, ok := bodyTemplate(transformer)
		if !ok {
			t.leaveOut(n, "Covey cannot reshape an event with these paths; call the server from a function")
			return
		}
		arguments += " --body " + shellword.Quote(body)
	} else if input := n.get("Input").text(); input != "" {
		arguments += " --body " + shellword.Quote(jsonText(input))
	}
	name := t.askConnection(n, rule.derivedName()+"-"+destination.id, arguments)
	t.ruleTarget(rule.derivedName()+"."+destination.id, rule.properties, n, target{"connection", name})
}

var (
	plainPath       = regexp.MustCompile(`^\$(\.[\w-]+)*$`)
	inputVariable   = regexp.MustCompile(`<[\w.-]+>`)
	spaceAtLineEnds = regexp.MustCompile(`\s*\n\s*`)
)

// bodyTemplate turns an InputTransformer into the template of a connection that gets the whole event.
func bodyTemplate(transformer *node) (body string, ok bool) {
	placeholders := map[string]string{}
	for _, n := range transformer.get("InputPathsMap").entries() {
		if !plainPath.MatchString(n.text()) {
			return "", false
		}
		placeholders["<"+n.key+">"] = "{{data" + n.value[1:] + "}}"
	}
	body = spaceAtLineEnds.ReplaceAllString(strings.TrimSpace(transformer.get("InputTemplate").text()), " ")
	if len(body) > maxNoteText/2 || strings.Contains(body, "<aws.events.") {
		return "", false
	}
	return inputVariable.ReplaceAllStringFunc(body, func(variable string) string { return cmp.Or(placeholders[variable], variable) }), true
}
