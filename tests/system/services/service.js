const server = require("http").createServer((request, response) => {
  setTimeout(() => response.end("node"), request.url === "/slow" ? 1500 : 0);
});
server.listen(process.argv[2], "127.0.0.1");
process.on("SIGTERM", () => server.close(() => process.exit()));
