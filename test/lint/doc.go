// Package lint tests scripts/lint, which `make check` runs on new files in other languages than Go.
package lint
