// Package project has what all steps from a folder of source to a release share: how they read the folder, and
// how they report. The steps run on the user's computer, and each has a package below this one:
//
//   - scaffold creates a project, and manifest reads its covey.yaml.
//   - builder packages its code. It leaves package.json to npm, and starts the project's own tools through tool.
//   - pull reads container images.
//   - release uploads the packages, and makes them live.
package project
