package sqs

import (
	"encoding/json"
	"encoding/xml"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// entry holds the per-message parameters of a single-message operation or a batch
// entry.
type entry struct {
	ID                string               `json:"Id"`
	Body              string               `json:"MessageBody"`
	Delay             *number              `json:"DelaySeconds"`
	MessageAttributes map[string]attribute `json:"MessageAttributes"`
	Group             string               `json:"MessageGroupId"`
	Dedup             string               `json:"MessageDeduplicationId"`
	Receipt           string               `json:"ReceiptHandle"`
	Visibility        *number              `json:"VisibilityTimeout"`
}

// input is the union of all operations' parameters.
type input struct {
	entry
	QueueURL              string   `json:"QueueUrl"`
	QueueName             string   `json:"QueueName"`
	Owner                 string   `json:"QueueOwnerAWSAccountId"`
	Prefix                string   `json:"QueueNamePrefix"`
	Entries               []entry  `json:"Entries"`
	Max                   *number  `json:"MaxNumberOfMessages"`
	Wait                  *number  `json:"WaitTimeSeconds"`
	AttributeNames        []string `json:"AttributeNames"`
	SystemAttributeNames  []string `json:"MessageSystemAttributeNames"`
	MessageAttributeNames []string `json:"MessageAttributeNames"`
}

// number is an integer that may arrive as a string, as it does in forms.
type number int

// UnmarshalJSON accepts a number or a quoted number.
func (n *number) UnmarshalJSON(raw []byte) error {
	v, err := strconv.Atoi(strings.Trim(string(raw), `"`))
	*n = number(v)
	return err
}

func orElse(n *number, otherwise number) number {
	if n == nil {
		return otherwise
	}
	return *n
}

// stringMap and attributeMap are encoded as lists of Name and Value elements in the
// query protocol.
type (
	stringMap    map[string]string
	attributeMap map[string]attribute
)

// MarshalXML writes one element for each pair.
func (p stringMap) MarshalXML(e *xml.Encoder, start xml.StartElement) error {
	return elements(e, start, p)
}

// MarshalXML writes one element for each attribute.
func (n attributeMap) MarshalXML(e *xml.Encoder, start xml.StartElement) error {
	return elements(e, start, n)
}

func elements[V any](e *xml.Encoder, start xml.StartElement, all map[string]V) error {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		pair := struct {
			Name  string `xml:"Name"`
			Value V      `xml:"Value"`
		}{name, all[name]}
		if err := e.EncodeElement(pair, start); err != nil {
			return err
		}
	}
	return nil
}

// listParams maps the form names of list parameters to their JSON names, and mapParams
// does the same for maps. Forms number the elements: AttributeName.1, Attribute.1.Name,
// Attribute.1.Value.
func listParams() map[string]string {
	return map[string]string{
		"SendMessageBatchRequestEntry": "Entries", "DeleteMessageBatchRequestEntry": "Entries",
		"ChangeMessageVisibilityBatchRequestEntry": "Entries", "AttributeName": "AttributeNames",
		"MessageSystemAttributeName": "MessageSystemAttributeNames", "MessageAttributeName": "MessageAttributeNames",
	}
}

func mapParams() map[string]string { return map[string]string{"MessageAttribute": "MessageAttributes"} }

// maxParts limits the nesting of parameter names. SQS uses at most seven parts.
const maxParts = 8

// parseForm decodes form parameters by converting them to the equivalent JSON.
func parseForm(form map[string][]string, into *input) error {
	tree := map[string]any{}
	for key, values := range form {
		at := tree
		parts := strings.SplitN(key, ".", maxParts+1)
		if len(parts) > maxParts {
			return invalid("A parameter name is nested too deeply.")
		}
		for _, part := range parts[:len(parts)-1] {
			next, ok := at[part].(map[string]any)
			if !ok {
				if at[part] != nil {
					return invalid("The parameter " + key + " conflicts with another parameter.")
				}
				next = map[string]any{}
				at[part] = next
			}
			at = next
		}
		last := parts[len(parts)-1]
		if at[last] != nil {
			return invalid("The parameter " + key + " conflicts with another parameter.")
		}
		at[last] = values[0]
	}
	raw, err := json.Marshal(restore(tree))
	if err == nil {
		err = json.Unmarshal(raw, into)
	}
	if err != nil {
		return invalid("The parameters of the request are malformed.")
	}
	return nil
}

// restore converts numbered form elements to JSON lists and maps.
func restore(tree map[string]any) map[string]any {
	out := map[string]any{}
	for name, value := range tree {
		inner, ok := value.(map[string]any)
		if !ok {
			out[name] = value
			continue
		}
		if list := listParams()[name]; list != "" {
			out[list] = inOrder(inner)
			continue
		}
		if object := mapParams()[name]; object != "" {
			all := map[string]any{}
			for _, element := range inOrder(inner) {
				if pair, ok := element.(map[string]any); ok {
					key, _ := pair["Name"].(string)
					all[key] = pair["Value"]
				}
			}
			out[object] = all
			continue
		}
		out[name] = restore(inner)
	}
	return out
}

// inOrder returns the elements sorted by their numeric keys.
func inOrder(numbered map[string]any) []any {
	keys := slices.SortedFunc(maps.Keys(numbered), func(a, b string) int {
		if len(a) != len(b) {
			return len(a) - len(b)
		}
		return strings.Compare(a, b)
	})
	all := make([]any, len(keys))
	for i, key := range keys {
		all[i] = numbered[key]
		if inner, ok := all[i].(map[string]any); ok {
			all[i] = restore(inner)
		}
	}
	return all
}
