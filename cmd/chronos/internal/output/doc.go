// Package output prints the results of commands. Depending on -o, a Printer writes tables and text
// lines, or one JSON object per line.
//
// Visible, Cell and NameCell escape data from clients, which may contain any bytes, so that it
// cannot control the terminal. The package imports flagvalue and clock.
package output
