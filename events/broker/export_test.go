package broker

// OpenSoloBy is OpenSolo with a clock that can be wrong.
var OpenSoloBy = openSolo
