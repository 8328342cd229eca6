"""Replaces the module with which the tests of redisvl start Redis in Docker. The server already runs."""


class DockerCompose:
    def __init__(self, **options: object) -> None:
        pass

    def start(self) -> None:
        pass

    def stop(self) -> None:
        pass

    def get_service_host_and_port(self, service: str, port: int) -> tuple[str, int]:
        return "127.0.0.1", port
