package value

import (
	"encoding/json"
	"reflect"
	"testing"
)

func TestValueFitsItsTypeOrIsRefused(t *testing.T) {
	t.Parallel()
	type orderID string
	type order struct{ ID int64 }
	const text, large = "text/plain; charset=utf-8", `{"ID":9007199254740993,"other":9007199254740995}`
	for _, tt := range []struct {
		name, body, contentType string
		want                    any
		refused                 bool
	}{
		{name: "text", body: "order-7", contentType: text, want: orderID("order-7")},
		{name: "JSON string", body: `"order-7"`, contentType: TypeJSON, want: "order-7"},
		{name: "JSON that a browser sends as text", body: `{"ID":7}`, contentType: text, want: order{7}},
		{name: "JSON in a file", body: `{"ID":7}`, contentType: TypeBytes, want: json.RawMessage(`{"ID":7}`)},
		{name: "bytes", body: `"AA=="`, contentType: TypeBytes, want: []byte(`"AA=="`)},
		{name: "base64 of an earlier caller", body: `"AA=="`, contentType: TypeJSON, want: []byte{0}},
		{name: "large integer", body: large, contentType: TypeJSON, want: order{9007199254740993}},
		{name: "large integer in an any", body: large, contentType: TypeJSON, want: map[string]any{}, refused: true},
		{name: "text in Latin-1", body: "\xfc", contentType: text, want: "", refused: true},
	} {
		got := reflect.New(reflect.TypeOf(tt.want))
		err := Decode([]byte(tt.body), tt.contentType, got.Interface())
		if (err != nil) != tt.refused || err == nil && !reflect.DeepEqual(got.Elem().Interface(), tt.want) {
			t.Errorf("%s: got %#v, %v", tt.name, got.Elem().Interface(), err)
		}
	}
}
