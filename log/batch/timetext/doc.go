// Package timetext parses times and delays, as common languages print them. Control headers, flags
// and the HTTP API share this syntax.
//
// A function for a header's value takes bytes, and allocates nothing for the usual formats. It
// returns a reason for the user, which is empty on success. The Parse functions take other texts.
package timetext
