package sbom

import (
	"net/url"
	"strings"
	"time"
)

// PURL returns the package URL. A jar without a group has the type "generic".
func (p Package) PURL() string {
	kind := strings.ToLower(string(p.Ecosystem))
	name := p.Name
	switch {
	case p.Ecosystem == Go:
		kind = "golang"
	case p.Ecosystem == Maven && !strings.Contains(name, ":"):
		kind = "generic"
	case p.Ecosystem == Maven:
		name = strings.Replace(name, ":", "/", 1)
	}
	purl := "pkg:" + kind + "/" + strings.ReplaceAll(url.QueryEscape(name), "%2F", "/")
	return strings.TrimSuffix(purl+"@"+url.QueryEscape(p.Version), "@")
}

// CycloneDX returns a CycloneDX 1.6 document about an application, ready to be encoded as JSON.
func (inv *Inventory) CycloneDX(name, version string, created time.Time) any {
	type object = map[string]any
	type property struct {
		Name  string `json:"name"`
		Value string `json:"value"`
	}
	type component struct {
		Type       string     `json:"type"`
		Group      string     `json:"group,omitempty"`
		Name       string     `json:"name"`
		Version    string     `json:"version,omitempty"`
		PURL       string     `json:"purl,omitempty"`
		Properties []property `json:"properties,omitempty"`
	}
	components := make([]component, len(inv.Packages))
	for i, p := range inv.Packages {
		c := component{Type: "library", Name: p.Name, Version: p.Version, PURL: p.PURL()}
		if group, artifact, ok := strings.Cut(p.Name, ":"); ok {
			c.Group = group
			c.Name = artifact
		}
		if p.Path != "" {
			c.Properties = append(c.Properties, property{"covey:path", p.Path})
		}
		if p.Provided {
			c.Properties = append(c.Properties, property{"covey:provided-by", "aws-sdk"})
		}
		components[i] = c
	}
	metadata := object{"timestamp": created.UTC().Format(time.RFC3339), "component": component{Type: "application", Name: name, Version: version}}
	doc := object{"bomFormat": "CycloneDX", "specVersion": "1.6", "version": 1, "metadata": metadata, "components": components}
	if inv.Incomplete != "" {
		metadata["properties"] = []property{{"covey:incomplete", inv.Incomplete}}
		doc["compositions"] = []object{{"aggregate": "incomplete"}}
	}
	return doc
}
