"""gRPC servers for the callers: backend.py [--max-age-ms=N] NAME=ADDRESS...

Each server responds with its name, and has the standard health service. SIGTERM kills the process
without a graceful stop, so only the registry can keep its callers from failing.
"""

import argparse
import asyncio

import grpc

GATHERED_CALLS = 1100
SERVING = b"\x08\x01"


async def serve(name, address, options):
    response = bytes([0x0A, len(name)]) + name.encode()  # google.protobuf.StringValue
    barrier = asyncio.Barrier(GATHERED_CALLS)

    async def get_name(*_):
        return response

    async def gather(*_):
        await barrier.wait()
        return response

    async def fail_first_attempt(_, context):
        if "grpc-previous-rpc-attempts" not in dict(context.invocation_metadata()):
            await context.abort(grpc.StatusCode.UNAVAILABLE, "busy")
        return response

    async def check(*_):
        return SERVING

    services = {"test.Backend": {"Name": get_name, "Gather": gather, "Flaky": fail_first_attempt}}
    services["grpc.health.v1.Health"] = {"Check": check}
    server = grpc.aio.server(options=options)
    for service, methods in services.items():
        handlers = {key: grpc.unary_unary_rpc_method_handler(f) for key, f in methods.items()}
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, handlers)])
    server.add_insecure_port(address)
    await server.start()
    return server


async def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--max-age-ms", type=int)
    parser.add_argument("servers", nargs="+")
    args = parser.parse_args()
    options = [("grpc.max_connection_age_ms", args.max_age_ms)] if args.max_age_ms else []
    servers = [await serve(*each.split("="), options) for each in args.servers]
    print("ready", flush=True)
    await servers[0].wait_for_termination()


if __name__ == "__main__":
    asyncio.run(main())
