// Follows the feed at the URL in the first argument, and prints each event and error as a line.
"use strict";

const { EventSource } = require("eventsource");

const source = new EventSource(process.argv[2]);
source.onmessage = (event) => console.log(event.data);
source.onerror = (error) => {
  const state = source.readyState === EventSource.CLOSED ? "closed" : "reconnecting";
  console.log(`${state} ${error.code ?? "after the end of the stream"}`);
};
