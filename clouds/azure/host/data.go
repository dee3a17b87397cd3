package host

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"
)

// data is TypedData of Azure's worker protocol. At most one field is set, and none means that there is no value.
type data struct {
	String  *string     `json:"string,omitempty"`
	JSON    *string     `json:"json,omitempty"`
	Bytes   []byte      `json:"bytes,omitzero"`
	Int     json.Number `json:"int,omitempty"`
	Double  json.Number `json:"double,omitempty"`
	HTTP    *httpData   `json:"http,omitempty"`
	Strings *collection `json:"collectionString,omitempty"`
	Blobs   *collection `json:"collectionBytes,omitempty"`
}

type collection struct {
	String []string `json:"string,omitempty"`
	Bytes  [][]byte `json:"bytes,omitempty"`
}

// httpData is a request or a response.
type httpData struct {
	Method     string            `json:"method,omitempty"`
	URL        string            `json:"url,omitempty"`
	Headers    map[string]string `json:"headers"`
	Query      map[string]string `json:"query"`
	Params     map[string]string `json:"params,omitempty"`
	Body       data              `json:"body"`
	StatusCode string            `json:"statusCode,omitempty"`
	Cookies    []cookie          `json:"cookies,omitempty"`
}

// namedData is the value of a binding.
type namedData struct {
	Name string `json:"name"`
	Data data   `json:"data"`
}

// dataOf converts a value of a trigger's metadata.
func dataOf(value any) data {
	switch value := value.(type) {
	case string:
		return data{String: &value}
	case int, uint64:
		return data{Int: json.Number(textOf(value))}
	}
	return jsonData(value)
}

func jsonData(value any) data { return data{JSON: new(string(encode(value)))} }

// payloadData is text, unless the binding or the content rules that out.
func payloadData(content []byte, dataType string) data {
	if dataType == "binary" || !utf8.Valid(content) {
		return binaryData(content)
	}
	return data{String: new(string(content))}
}

func binaryData(content []byte) data {
	if content == nil {
		content = []byte{}
	}
	return data{Bytes: content}
}

// content returns a plain value as it is stored, or nil if there is none.
func (d data) content() []byte {
	switch {
	case d.String != nil:
		return []byte(*d.String)
	case d.JSON != nil && *d.JSON != "null":
		return []byte(*d.JSON)
	case d.Int+d.Double != "":
		return []byte(d.Int + d.Double)
	}
	return d.Bytes
}

// items returns the messages or documents of an output. As in Azure, a JSON array is several, even in a string.
func (d data) items() (all [][]byte) {
	content := d.content()
	var list []json.RawMessage
	isList := d.Bytes == nil && bytes.HasPrefix(bytes.TrimSpace(content), []byte("[")) && json.Unmarshal(content, &list) == nil
	if !isList {
		return [][]byte{content}
	}
	for _, item := range list {
		var text string
		if string(item) == "null" {
			continue
		} else if json.Unmarshal(item, &text) == nil {
			item = []byte(text)
		}
		all = append(all, item)
	}
	return all
}

// textOf returns a string as it is, nil as "", and any other value as JSON.
func textOf(value any) string {
	if text, ok := value.(string); ok || value == nil {
		return text
	}
	return string(encode(value))
}

// objectOf returns a JSON object, or nil for any other content.
func objectOf(content []byte) (object map[string]any) {
	if !json.Valid(content) || decode(content, &object) != nil {
		return nil
	}
	return object
}

func encode(value any) []byte {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(value) // the host's own values always encode
	return bytes.TrimSuffix(out.Bytes(), []byte("\n"))
}

// decode keeps the digits of numbers.
func decode(text []byte, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	return decoder.Decode(into)
}
