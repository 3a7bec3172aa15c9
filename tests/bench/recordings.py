"""A directory of recorded links in Mahimahi's format: NAME.up and optionally NAME.down, each also as .gz."""
import gzip
import pathlib


def names(directory: pathlib.Path) -> list[str]:
    return sorted({file.name.rpartition(".up")[0] for file in [*directory.glob("*.up"), *directory.glob("*.up.gz")]})


def unpack(directory: pathlib.Path, name: str, folder: pathlib.Path) -> tuple[pathlib.Path, pathlib.Path]:
    """Copies a recording into the folder, and returns its files for both directions."""
    up, down = folder / f"{name}.up", folder / f"{name}.down"
    for target in up, down:
        plain, packed = directory / target.name, directory / f"{target.name}.gz"
        if plain.exists():
            target.write_bytes(plain.read_bytes())
        elif packed.exists():
            target.write_bytes(gzip.decompress(packed.read_bytes()))
    return up, down if down.exists() else up
